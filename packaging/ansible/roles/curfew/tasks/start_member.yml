# SPDX-License-Identifier: Apache-2.0
#
# Starts an agent that does not run. Without a cluster in its state, it then waits to join.
---
- name: Write the files of an agent that does not run
  ansible.builtin.import_tasks: write_member.yml
  when: not curfew_was_running

- name: Start the agent, also at each boot
  ansible.builtin.systemd:
    name: curfew
    state: started
    enabled: true
