# SPDX-License-Identifier: Apache-2.0
#
# Makes a token for this host, and puts it where the unit finds it at its next start. It takes these variables:
#
#   curfew_token_flags   further flags of curfew cluster token
#   curfew_token_file    the unit's EnvironmentFile
---
- name: Create a token
  ansible.builtin.command:
    argv: "{{ ['curfew', 'cluster', 'token', '--ttl', '15m'] + curfew_token_flags }}"
  delegate_to: "{{ curfew_authority }}"
  throttle: "{{ curfew_logins_at_once }}"
  register: curfew_token
  changed_when: true
  failed_when: false
  no_log: true

- name: Stop if no token was created
  ansible.builtin.fail:
    msg: "{{ [curfew_authority ~ ' could not create a token:'] + curfew_token.stderr_lines }}"
  when: curfew_token.rc != 0

- name: Pass the token to the unit
  ansible.builtin.copy:
    content: "CURFEW_JOIN={{ curfew_token.stdout }}\n"
    dest: "{{ curfew_token_file }}"
    owner: root
    mode: "0600"
  diff: false
  no_log: true
