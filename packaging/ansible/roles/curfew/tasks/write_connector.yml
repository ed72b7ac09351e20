# SPDX-License-Identifier: Apache-2.0
---
- name: Write connector.yaml
  ansible.builtin.copy:
    content: "{{ curfew_connector_text }}"
    dest: /etc/curfew/connector.yaml
    owner: root
    mode: "0600"
  diff: false # a file that was written by hand has a token

# systemd may have started it with its old file in the meantime.
- name: Compare the connector again
  ansible.builtin.import_tasks: compare_connector.yml
