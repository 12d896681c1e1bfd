# Installs or upgrades the hosts of the group `labkeeper`. Any run can be repeated.
#   ansible-playbook -i HOSTS site.yml -e labkeeper_deb=/srv/labkeeper_0.6.0_amd64.deb
# On the first run, add `-e labkeeper_admin=ann`. The group's first host then initializes the site, once every other host has
# answered that it has none.
# A host may set labkeeper_name, labkeeper_address and labkeeper_reach.

# The package does not restart a running node, so all hosts can get it at once.
- name: Install and start the nodes
  hosts: labkeeper
  become: true
  roles: [labkeeper]

# The run stops at the first host that fails.
- name: Join and restart one node at a time
  hosts: labkeeper
  serial: 1
  become: true
  gather_facts: false
  tasks:
    - ansible.builtin.include_role: { name: labkeeper, tasks_from: converge }
