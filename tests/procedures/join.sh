# on lab-c
systemctl start labkeeper
labkeeper cluster join --to lab-a:7600
