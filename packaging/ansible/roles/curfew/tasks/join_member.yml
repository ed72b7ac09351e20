# SPDX-License-Identifier: Apache-2.0
#
# An agent that waits to join serves nobody, so its restart cuts nothing.
---
- name: Give the agent a token
  ansible.builtin.import_tasks: give_token.yml
  vars:
    curfew_token_flags: []
    curfew_token_file: /run/curfew-join.env

- name: Start the agent with the token
  ansible.builtin.systemd:
    name: curfew
    state: restarted
  register: curfew_join
  ignore_errors: true # the token must go first

- name: Delete the agent's token
  ansible.builtin.file:
    path: /run/curfew-join.env
    state: absent

- name: Stop after a failed join
  ansible.builtin.fail:
    msg: >-
      The agent failed to join. Check that this host and {{ curfew_authority }} can reach each other over UDP at
      cluster.advertise. The error is in the log: journalctl -u curfew
  when: curfew_join is failed
