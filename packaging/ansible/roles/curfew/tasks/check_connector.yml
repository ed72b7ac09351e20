# SPDX-License-Identifier: Apache-2.0
---
- name: Check connector.yaml
  ansible.builtin.import_tasks: check_files.yml
  vars:
    curfew_checked_name: connector.yaml
    curfew_checked_text: "{{ curfew_connector_text }}"
    curfew_checked_files: {}

- name: Compare the connector before replacing any files
  ansible.builtin.import_tasks: compare_connector.yml
