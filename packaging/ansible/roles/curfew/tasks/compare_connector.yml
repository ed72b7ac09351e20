# SPDX-License-Identifier: Apache-2.0
#
# Compares a connector with its variables. It has no reload, so each change of a running one is a cut.
---
- name: Get the connector's state from systemd
  ansible.builtin.systemd:
    name: curfew-connector
  register: curfew_connector_unit

- name: Check whether the connector has joined
  ansible.builtin.command: curfew connector status -o json
  register: curfew_connector_status
  changed_when: false
  check_mode: false

- name: Record the connector's state
  ansible.builtin.set_fact:
    curfew_membership: "{{ curfew_answer }}"
    curfew_connector_serves: "{{ curfew_answer.joined and curfew_connector_unit.status.ActiveState == 'active' }}"
  vars:
    curfew_answer: "{{ curfew_connector_status.stdout | from_json }}"

# systemd keeps the copy with which the connector has started. One that was set up by hand has a token.
- name: Read the file that the connector is using
  ansible.builtin.slurp:
    src: /run/credentials/curfew-connector.service/connector.yaml
  register: curfew_connector_file
  no_log: true
  when: curfew_connector_serves

- name: Record the connector's changed keys
  ansible.builtin.set_fact:
    curfew_connector_changes: "{{ curfew_differs | dict2items | selectattr('value') | map(attribute='key') | list }}"
  vars:
    curfew_in_use: "{{ curfew_connector_file.content | b64decode | from_yaml }}"
    curfew_joined_labels: "{{ (curfew_membership.labels | default({})).items() | map('join', '=') | sort }}"
    curfew_differs:
      allow: "{{ curfew_connector_serves and curfew_in_use.allow | default([]) != curfew_connector.allow | default([]) }}"
      processes: >-
        {{ curfew_connector_serves
           and curfew_in_use.processes | default('', true) != curfew_connector.processes | default('', true) }}
      name: "{{ curfew_membership.joined and curfew_membership.name != curfew_connector_name }}"
      labels: "{{ curfew_membership.joined and curfew_joined_labels != curfew_label_list }}"

- name: Stop before closing the connector's connections
  ansible.builtin.fail:
    msg: >-
      The connector needs a restart for: {{ curfew_connector_changes | join(', ') }}.
      A restart closes its connections. {{ curfew_allow_cuts_hint }}
  when: curfew_connector_serves and curfew_connector_changes | length > 0 and not curfew_allow_cuts | bool
