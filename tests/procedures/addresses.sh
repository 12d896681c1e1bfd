# on every machine
sed -i 's/10.1.0./10.2.0./' /etc/labkeeper/node.toml
sed -i 's/^seeds = .*/seeds = ["lab-a:7600", "lab-b:7600", "lab-c:7600"]/' /etc/labkeeper/node.toml
systemctl restart labkeeper
