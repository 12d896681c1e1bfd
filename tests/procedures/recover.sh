# on lab-a
runuser -u labkeeper -- labkeeper cluster recover --look
systemctl stop labkeeper
runuser -u labkeeper -- labkeeper cluster recover --lost lab-b,lab-c --yes
systemctl start labkeeper
