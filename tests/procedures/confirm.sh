# on lab-a
labkeeper cluster confirm 'cryo/**' --adopt --yes
labkeeper cluster confirm 'furnace/**' --reassert --yes
