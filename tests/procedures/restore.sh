# on lab-a
systemctl stop labkeeper
chown labkeeper /srv/site.lkb
runuser -u labkeeper -- labkeeper restore /srv/site.lkb --set-aside --yes
systemctl start labkeeper
