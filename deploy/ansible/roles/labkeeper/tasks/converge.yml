- name: Ask the node for its site
  ansible.builtin.command: labkeeper cluster status --json --endpoint {{ labkeeper_socket }}
  register: status
  changed_when: false

- name: Note whether it has joined
  vars:
    own: "{{ status.stdout | from_json }}"
  ansible.builtin.set_fact:
    labkeeper_is_member: "{{ own.answered_by in own.nodes | map(attribute='name') }}"

- name: Get a join code
  when: not labkeeper_is_member
  block:
    - name: Find the hosts that are ready
      ansible.builtin.command: labkeeper health --endpoint {{ labkeeper_socket }}
      delegate_to: "{{ item }}"
      loop: "{{ labkeeper_others }}"
      register: health
      changed_when: false
      failed_when: false
      ignore_unreachable: true

    - name: Ask the first of them
      vars:
        ready: "{{ health.results | selectattr('rc', 'defined') | selectattr('rc', 'eq', 0) | map(attribute='item') | list }}"
      ansible.builtin.command: labkeeper cluster invite --json --endpoint {{ labkeeper_socket }}
      delegate_to: "{{ item }}"
      loop: "{{ ready[:1] }}"
      register: invited

# The command itself decides from the other hosts' answers. It fails for a host whose node must be replaced.
- name: Initialize the site, or join it
  ansible.builtin.command: >-
    labkeeper setup --hosts={{ labkeeper_other_addresses | quote }}
    {% if labkeeper_admin is defined and inventory_hostname == groups.labkeeper[0] %} --found --admin {{ labkeeper_admin | quote }} {% endif %}
    {% for result in invited.results | default([]) %} --join {{ (result.stdout | from_json).code }} {% endfor %}
  changed_when: not labkeeper_is_member

- name: Run the installed version
  ansible.builtin.command: labkeeper restart --if-outdated --json
  register: restart
  changed_when: restart.rc == 0 and (restart.stdout | from_json).restarted

# A restart that was interrupted leaves its node drained, and the node's attached devices without control.
- name: Check that the node may own segments
  when: (restart.stdout | from_json).draining
  ansible.builtin.fail:
    msg: "The node is drained. Unless it is under maintenance, run `labkeeper cluster undrain {{ (restart.stdout | from_json).node }}`."
