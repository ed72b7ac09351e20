# SPDX-License-Identifier: Apache-2.0
#
# Checks a new configuration in a copy of /etc/curfew, and so replaces nothing. It takes these variables:
#
#   curfew_checked_name    the name of the configuration file
#   curfew_checked_text    its new content
#   curfew_checked_files   as curfew_files
---
- name: Check the new files in a copy
  check_mode: false
  diff: false
  block:
    - name: Delete any copy left by an interrupted run
      ansible.builtin.file:
        path: /etc/curfew-check
        state: absent
      changed_when: false

    # Beside the original, so that relative names and links lead to the same files.
    - name: Copy /etc/curfew
      ansible.builtin.command: cp --archive /etc/curfew /etc/curfew-check
      changed_when: false

    - name: Add the new configuration
      ansible.builtin.copy:
        content: "{{ curfew_checked_text }}"
        dest: /etc/curfew-check/{{ curfew_checked_name }}
        mode: "0600"
      changed_when: false

    - name: Add the additional files
      ansible.builtin.copy:
        content: "{{ curfew_checked_files[item] | string }}"
        dest: /etc/curfew-check/{{ item }}
        mode: "0600"
      loop: "{{ curfew_checked_files | list }}"
      changed_when: false

    - name: Run curfew config check
      ansible.builtin.command: curfew config check /etc/curfew-check/{{ curfew_checked_name }}
      register: curfew_check
      changed_when: false
      failed_when: false

    - name: Delete the copy
      ansible.builtin.file:
        path: /etc/curfew-check
        state: absent
      changed_when: false

- name: Stop if the check found errors
  ansible.builtin.fail:
    msg: "{{ ['No files were replaced on any host. Fix the variables:'] + curfew_check.stderr_lines }}"
  when: curfew_check.rc != 0

- name: Show the check's warnings
  ansible.builtin.debug:
    msg: "{{ curfew_check.stderr_lines }}"
  when: curfew_check.stderr_lines | length > 0
