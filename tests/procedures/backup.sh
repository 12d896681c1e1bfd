# on lab-a
labkeeper backup /srv/site.lkb
labkeeper backup verify /srv/site.lkb
labkeeper backup show /srv/site.lkb
