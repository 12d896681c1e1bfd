labkeeper_socket: /var/lib/labkeeper/admin.sock
labkeeper_others: "{{ groups.labkeeper | reject('eq', inventory_hostname) | list }}"
# With --limit, a host has no facts. Its name in the inventory is then its address.
labkeeper_other_addresses: >-
  {%- for host in labkeeper_others -%}
    {%- set other = hostvars[host] -%}
    {{ other.labkeeper_address | default(other.ansible_default_ipv4.address) | default(other.ansible_host) | default(host) }},
  {%- endfor -%}
