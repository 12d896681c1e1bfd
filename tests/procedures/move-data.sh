# on lab-a
systemctl stop labkeeper
mv /var/lib/labkeeper /srv/labkeeper
sed -i 's|^data_dir = .*|data_dir = "/srv/labkeeper"|' /etc/labkeeper/node.toml
systemctl start labkeeper
