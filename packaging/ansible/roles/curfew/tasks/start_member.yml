# SPDX-License-Identifier: Apache-2.0
#
# Starts an agent that does not run. Without a cluster in its state, it then waits to join.
---
- name: Write the files for an agent that isn't running
  ansible.builtin.import_tasks: write_member.yml
  when: not curfew_was_running

- name: Start and enable the agent
  ansible.builtin.systemd:
    name: curfew
    state: started
    enabled: true
