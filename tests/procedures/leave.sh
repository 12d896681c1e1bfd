# on lab-a
labkeeper cluster leave lab-c
