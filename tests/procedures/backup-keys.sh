# on lab-a
labkeeper backup /srv/site.lkb --keys < /srv/passphrase
