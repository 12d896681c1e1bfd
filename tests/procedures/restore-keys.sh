# on lab-a
chown labkeeper /srv/site.lkb
runuser -u labkeeper -- labkeeper restore /srv/site.lkb --keys --yes < /srv/passphrase
systemctl start labkeeper
