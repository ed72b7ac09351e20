# SPDX-License-Identifier: Apache-2.0
---
- name: Check curfew.yaml
  ansible.builtin.import_tasks: check_files.yml
  vars:
    curfew_checked_name: curfew.yaml
    curfew_checked_text: "{{ curfew_config_text }}"
    curfew_checked_files: "{{ curfew_files }}"

- name: Get the agent's state from systemd
  ansible.builtin.systemd:
    name: curfew
  register: curfew_unit

- name: Record whether the agent is running
  ansible.builtin.set_fact:
    curfew_was_running: "{{ curfew_unit.status.ActiveState in ['active', 'reloading'] }}"

- name: Query a running agent about its cluster
  ansible.builtin.command: curfew nodes -o json
  register: curfew_nodes
  changed_when: false
  failed_when: false
  check_mode: false
  when: curfew_was_running

# With the new file in place, the next reboot would leave such an agent waiting to join.
- name: Stop before adding a cluster section to a standalone agent
  ansible.builtin.fail:
    msg: >-
      No files were replaced on any host. The agent on this host needs a restart for: cluster. A restart closes its
      connections. {{ curfew_allow_cuts_hint }} The agent reported: {{ curfew_nodes.stderr_lines | first }}
  when: curfew_was_running and curfew_nodes.stdout == '' and not curfew_allow_cuts | bool
