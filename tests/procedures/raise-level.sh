# on lab-a
labkeeper cluster level
labkeeper cluster level raise
