# on lab-b
systemctl stop labkeeper
runuser -u labkeeper -- labkeeper rejoin --to lab-a:7600
systemctl start labkeeper
