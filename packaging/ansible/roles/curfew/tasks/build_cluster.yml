# SPDX-License-Identifier: Apache-2.0
---
- name: Find or create the cluster
  ansible.builtin.import_tasks: find_cluster.yml

- name: Join the waiting nodes
  ansible.builtin.import_tasks: join_member.yml
  when: curfew_is_member and curfew_views[inventory_hostname].waiting is defined

- name: Clean up the node list
  ansible.builtin.import_tasks: tidy_members.yml

- name: Start the connectors
  ansible.builtin.import_tasks: start_connector.yml
  when: curfew_is_connector

- name: Verify that a kill works
  ansible.builtin.import_tasks: drill.yml
