# on lab-a
systemctl stop labkeeper
