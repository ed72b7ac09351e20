# SPDX-License-Identifier: Apache-2.0
---
- name: Check curfew.yaml
  ansible.builtin.import_tasks: check_files.yml
  vars:
    curfew_checked_name: curfew.yaml
    curfew_checked_text: "{{ curfew_config_text }}"
    curfew_checked_files: "{{ curfew_files }}"

- name: Ask systemd about the agent
  ansible.builtin.systemd:
    name: curfew
  register: curfew_unit

- name: Note whether the agent runs
  ansible.builtin.set_fact:
    curfew_was_running: "{{ curfew_unit.status.ActiveState in ['active', 'reloading'] }}"

- name: Ask a running agent about its cluster
  ansible.builtin.command: curfew nodes -o json
  register: curfew_nodes
  changed_when: false
  failed_when: false
  check_mode: false
  when: curfew_was_running

# With the new file in place, the next reboot would leave such an agent waiting to join.
- name: Stop before a single agent gets a cluster section
  ansible.builtin.fail:
    msg: >-
      No file was replaced on any host. The agent here needs a restart for this key: cluster. That cuts its
      connections. {{ curfew_allow_cuts_hint }} It says: {{ curfew_nodes.stderr_lines | first }}
  when: curfew_was_running and curfew_nodes.stdout == '' and not curfew_allow_cuts | bool
