# SPDX-License-Identifier: Apache-2.0
---
- name: Check that the inventory has nodes
  ansible.builtin.assert:
    that: curfew_all_members | length > 0
    fail_msg: The inventory has no hosts in the curfew_members group.
    quiet: true

- name: Check that all hosts in the play are available
  ansible.builtin.assert:
    that: curfew_missing | length == 0
    fail_msg: >-
      Nothing was changed because these hosts failed or are unreachable: {{ curfew_missing | join(', ') }}.
      Fix them, or exclude them with --limit. The play must not use the serial keyword.
    quiet: true
  vars:
    curfew_missing: "{{ ansible_play_hosts_all | difference(ansible_play_batch) }}"

- name: Check the package name
  ansible.builtin.assert:
    that: curfew_package is search('\.(deb|rpm)$')
    fail_msg: Set curfew_package to a .deb or .rpm file from `make packages`. It's currently "{{ curfew_package }}".
    quiet: true
  when: curfew_is_member or curfew_is_connector

- name: Check the keys that the role relies on
  ansible.builtin.assert:
    that:
      - curfew_config.cluster.listen is defined
      - curfew_config.cluster.token_file is undefined and curfew_config.cluster.secret_file is undefined
      - curfew_config.run is undefined and curfew_config.control_socket is undefined
    fail_msg: >-
      curfew_config requires cluster.listen, such as 0.0.0.0:7946. It must not have cluster.token_file,
      cluster.secret_file, run, or control_socket, because the role creates the tokens and uses the default paths.
    quiet: true
  when: curfew_is_member

# Indented JSON has each value on a line of its own. A plain 0 is also a duration, and labels may be Booleans.
- name: Check that Ansible read all strings as strings
  ansible.builtin.assert:
    that: curfew_retyped | length == 0
    fail_msg: >-
      Ansible reads some strings as numbers or Booleans, which can change them. In curfew_config, curfew_connector, and
      curfew_connector_labels, quote the values of:
      {{ curfew_retyped | map('default', 'a list', true) | unique | join(', ') }}.
    quiet: true
  vars:
    curfew_settings: >-
      {{ [curfew_config if curfew_is_member else {},
          curfew_connector | combine({'connectors': curfew_connector_labels}) if curfew_is_connector else {}] }}
    curfew_number_line: '(?m)^ *(?:"(.*)": )?(?!0,? *$)-?[0-9]'
    curfew_boolean_line: '(?m)^ *(?:"(.*)": )?(?:true|false)'
    curfew_labels_block: '"connectors": [{][^}]*[}]'
    curfew_retyped: >-
      {{ curfew_settings | to_nice_json | regex_findall(curfew_number_line) | difference(curfew_number_keys) | list
         + curfew_settings | to_nice_json | regex_replace(curfew_labels_block) | regex_findall(curfew_boolean_line)
           | difference(curfew_boolean_keys) | list }}

# Ansible turns text that looks like a number or like JSON into data, and would write that in another form.
- name: Check that each additional file is a string
  ansible.builtin.assert:
    that: curfew_files[item] == curfew_files[item] | string
    fail_msg: Quote the value of {{ item }} in curfew_files. If it's a template, end it with the `string` filter.
    quiet: true
  loop: "{{ curfew_files | list }}"
  when: curfew_is_member

# Hosts with one name would take turns in replacing each other.
- name: Record each connector's name
  ansible.builtin.set_fact:
    curfew_noted_name: "{{ curfew_connector_name }}"
  when: curfew_is_connector

- name: Check that each connector has a unique name and no token
  ansible.builtin.assert:
    that:
      - curfew_names | select('eq', curfew_connector_name) | list | length == 1
      - curfew_connector_name not in curfew_all_members | map('split', '.') | map('first')
      - curfew_connector.join is undefined
    fail_msg: >-
      Give curfew_connector a `name` that no node or other connector has, and don't set `join`. The current name is
      {{ curfew_noted_name }}.
    quiet: true
  vars:
    curfew_names: >-
      {{ ansible_play_batch | select('in', groups.curfew_connectors) | map('extract', hostvars, 'curfew_noted_name')
         | list }}
  when: curfew_is_connector
