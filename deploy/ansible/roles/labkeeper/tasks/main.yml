- name: Copy the package
  ansible.builtin.copy: { src: "{{ labkeeper_deb }}", dest: /var/cache/labkeeper.deb, mode: "644" }

- name: Install it
  ansible.builtin.apt: { deb: /var/cache/labkeeper.deb }

- name: Write node.toml
  ansible.builtin.command:
    cmd: >-
      labkeeper setup --config-only --hosts={{ labkeeper_other_addresses | quote }}
      --name {{ labkeeper_name | default(inventory_hostname_short) | quote }}
      --address {{ (labkeeper_address if labkeeper_address is defined else ansible_default_ipv4.address) | quote }}
      --reach {{ labkeeper_reach | default('*') | quote }}
    creates: /etc/labkeeper/node.toml

- name: Start the node
  ansible.builtin.command: labkeeper setup --no-join
  changed_when: false
