# on lab-b, the new one
systemctl start labkeeper
labkeeper cluster replace lab-b --to lab-a:7600
