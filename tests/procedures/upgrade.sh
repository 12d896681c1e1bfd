# on lab-a
apt install ./labkeeper.deb && labkeeper restart
# on lab-b
apt install ./labkeeper.deb && labkeeper restart
# on lab-c
apt install ./labkeeper.deb && labkeeper restart
