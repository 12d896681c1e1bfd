labkeeper gate --listen 10.1.0.9:7502 --device 192.168.7.2:502 --state /var/lib/labkeeper-gate/chiller-1.state
