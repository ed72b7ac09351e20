# SPDX-License-Identifier: Apache-2.0
#
# Removes the old IDs of rebuilt hosts, waits for the members, and sees to a second authority.
---
- name: Get this node's identity
  ansible.builtin.command: curfew nodes -o json
  register: curfew_own_nodes
  changed_when: false
  failed_when: curfew_own_nodes.stdout == ''
  when: curfew_is_member

- name: Remove this node's old IDs
  when: curfew_is_member
  delegate_to: "{{ curfew_authority }}"
  throttle: 1
  vars:
    curfew_self: "{{ (curfew_own_nodes.stdout | from_json).nodes | first }}"
    curfew_namesakes: >-
      {{ (curfew_listed.stdout | from_json).nodes | selectattr('name', 'eq', curfew_self.name)
         | rejectattr('id', 'eq', curfew_self.id) | rejectattr('state', 'eq', 'removed') | list }}
  block:
    - name: Get the node list from the authority node
      ansible.builtin.command: curfew nodes -o json
      register: curfew_listed
      changed_when: false
      failed_when: curfew_listed.stdout == ''

    - name: Check that no other node with this name is running
      ansible.builtin.assert:
        that: curfew_namesakes | selectattr('state', 'eq', 'alive') | list | length == 0
        fail_msg: >-
          Another running node is also named {{ curfew_self.name }}. Stop its agent, or give this host another name.
        quiet: true

    - name: Remove an old ID
      ansible.builtin.command: curfew cluster remove {{ item }}
      loop: "{{ curfew_namesakes | map(attribute='id') | list }}"
      register: curfew_removal
      changed_when: true
      failed_when: curfew_removal.rc not in [0, 3] # 3: another member is silent, which the drill reports

    # At another address, the old host may still run. Then an operator must confirm, and curfew status asks for it.
    - name: Confirm that an old ID at this node's address isn't serving anyone
      ansible.builtin.command: curfew cluster confirm-stopped {{ item }}
      loop: "{{ curfew_namesakes | selectattr('address', 'eq', curfew_self.address) | map(attribute='id') | list }}"
      changed_when: true

- name: Wait until this node is ready
  ansible.builtin.command: curfew nodes -o json
  register: curfew_nodes
  until: (curfew_nodes.stdout | default('{}', true) | from_json).ready | default(false)
  retries: 60
  delay: 2
  changed_when: false
  failed_when: false
  when: curfew_is_member

- name: Ensure that there's a second authority node
  run_once: true
  delegate_to: "{{ curfew_authority }}"
  vars:
    curfew_cluster: "{{ (curfew_final.stdout | from_json).nodes | rejectattr('state', 'eq', 'removed') | list }}"
    curfew_candidates: >-
      {{ curfew_all_members | select('in', curfew_views) | map('extract', curfew_views, 'node')
         | select('in', curfew_cluster | selectattr('ready') | selectattr('role', 'eq', 'member')
                        | map(attribute='name') | list) | list }}
  block:
    - name: Get the nodes' roles from the authority node
      ansible.builtin.command: curfew nodes -o json
      register: curfew_final
      changed_when: false
      failed_when: curfew_final.stdout == ''

    - name: Promote a node
      ansible.builtin.command:
        argv: [curfew, cluster, promote, "{{ curfew_candidates | first }}"]
      changed_when: true
      when:
        - curfew_cluster | selectattr('role', 'defined') | selectattr('role', 'eq', 'authority') | list | length < 2
        - curfew_candidates | length > 0
