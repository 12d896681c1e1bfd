# on lab-a
labkeeper cluster transfer lab-b
systemctl stop labkeeper
