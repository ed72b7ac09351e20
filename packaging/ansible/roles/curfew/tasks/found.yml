# SPDX-License-Identifier: Apache-2.0
#
# Founds a cluster only if no member of the inventory can have one. Kills do not cross from one cluster to another.
---
- name: Create the cluster
  run_once: true
  block:
    - name: Look for traces of an agent on the nodes that didn't respond
      ansible.builtin.stat:
        path: "{{ item.1 }}"
      delegate_to: "{{ item.0 }}"
      loop: >-
        {{ curfew_all_members | difference(curfew_views | list)
           | product(['/etc/curfew/curfew.yaml', '/var/lib/curfew/state']) | list }}
      register: curfew_traces
      ignore_unreachable: true
      ignore_errors: true # or else a member that is off would end the play

    - name: Check that no node could already have a cluster
      ansible.builtin.assert:
        that: curfew_doubtful | length == 0 and curfew_members_in_play | length > 0
        fail_msg: >-
          None of the nodes that responded has a cluster, and the role won't create one.
          {{ 'These may have one: ' ~ curfew_doubtful | join(', ') ~ '.' if curfew_doubtful else '' }}
          Start all nodes, and run the playbook without --limit. Remove any permanently lost hosts from the inventory.
        quiet: true
      vars:
        curfew_seen: "{{ curfew_traces.results | default([]) | selectattr('stat', 'defined') | list }}"
        curfew_unseen: "{{ curfew_traces.results | default([]) | rejectattr('stat', 'defined') | list }}"
        curfew_doubtful: >-
          {{ (curfew_unseen + curfew_seen | selectattr('stat.exists') | list) | map(attribute='item.0') | unique
             | list }}

    # The founder keeps its fingerprint, so an agent that was in use before comes first.
    - name: Initialize the cluster on one node
      ansible.builtin.command: curfew cluster init
      delegate_to: "{{ (curfew_in_use + curfew_members_in_play) | first }}"
      changed_when: true
      vars:
        curfew_in_use: >-
          {{ curfew_members_in_play | map('extract', hostvars) | selectattr('curfew_was_running')
             | map(attribute='inventory_hostname') | list }}

- name: Query the nodes again
  ansible.builtin.import_tasks: ask_members.yml
