# Installs or upgrades the hosts of the group `labkeeper`, one at a time. The run stops at the first host that fails.
#   ansible-playbook -i HOSTS site.yml -e labkeeper_deb=/srv/labkeeper_0.6.0_amd64.deb
# On the first run, add `-e labkeeper_admin=ann`. The group's first host then initializes the site.
# A host may set labkeeper_name, labkeeper_address and labkeeper_reach.
- hosts: labkeeper
  serial: 1
  become: true
  roles: [labkeeper]
