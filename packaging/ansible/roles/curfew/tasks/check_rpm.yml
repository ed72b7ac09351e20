# SPDX-License-Identifier: Apache-2.0
#
# Fails unless the installed package has the version of the copied file.
---
- name: Get both versions # noqa: command-instead-of-module
  ansible.builtin.command: rpm --query --queryformat %{EVR} {{ item }}
  loop: [--package /var/cache/curfew/curfew.rpm, curfew]
  register: curfew_rpm
  changed_when: false

- name: Compare the versions
  ansible.builtin.assert:
    that: curfew_rpm.results[0].stdout == curfew_rpm.results[1].stdout
    fail_msg: >-
      A newer version is already installed: {{ curfew_rpm.results[1].stdout }}.
      The file has {{ curfew_rpm.results[0].stdout }}.
    quiet: true
