# SPDX-License-Identifier: Apache-2.0
---
- name: Wait until the cluster lists the connector as connected
  ansible.builtin.command: curfew connectors -o json
  delegate_to: "{{ curfew_authority }}"
  throttle: "{{ curfew_logins_at_once }}"
  register: curfew_connected
  until: >-
    curfew_connected.stdout | default('[]', true) | from_json | selectattr('name', 'eq', curfew_connector_name)
    | selectattr('nodes', 'defined') | list | length > 0
  retries: 30
  delay: 2
  changed_when: false
  ignore_errors: true # the next task says more
  when: curfew_is_connector

- name: Stop if a connector isn't connected
  ansible.builtin.fail:
    msg: >-
      The connector isn't connected. A node needs a service whose `connectors` matches its labels. If the connector was
      removed, take it out of the inventory. For details, see its log: journalctl -u curfew-connector
  when: curfew_connected is failed

- name: Run a drill on all nodes
  ansible.builtin.command: curfew drill
  delegate_to: "{{ curfew_authority }}"
  run_once: true
  register: curfew_drill
  changed_when: false
  failed_when: false # the status may say why

- name: Get the authority node's status
  ansible.builtin.command: curfew status
  delegate_to: "{{ curfew_authority }}"
  run_once: true
  register: curfew_report
  changed_when: false
  failed_when: false

- name: Show the status and the drill result
  ansible.builtin.debug:
    msg: "{{ curfew_report.stdout_lines + curfew_drill.stdout_lines }}"
  run_once: true

- name: Stop after a failed drill
  ansible.builtin.fail:
    msg: "{{ ['The changes are in place, but the drill failed:'] + curfew_drill.stderr_lines }}"
  run_once: true
  when: curfew_drill.rc != 0
