# SPDX-License-Identifier: Apache-2.0
---
- name: Write the additional files
  ansible.builtin.copy:
    content: "{{ curfew_files[item] | string }}"
    dest: /etc/curfew/{{ item }}
    owner: root
    mode: "0600"
  loop: "{{ curfew_files | list }}"
  diff: false
  register: curfew_written_files

- name: Write curfew.yaml
  ansible.builtin.copy:
    content: "{{ curfew_config_text }}"
    dest: /etc/curfew/curfew.yaml
    owner: root
    mode: "0644"
  register: curfew_written_config
