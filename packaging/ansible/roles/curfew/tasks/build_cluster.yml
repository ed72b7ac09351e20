# SPDX-License-Identifier: Apache-2.0
---
- name: Find the cluster, or found it
  ansible.builtin.import_tasks: find_cluster.yml

- name: Join the members that wait
  ansible.builtin.import_tasks: join_member.yml
  when: curfew_is_member and curfew_views[inventory_hostname].waiting is defined

- name: Tidy the list of members
  ansible.builtin.import_tasks: tidy_members.yml

- name: Start the connectors
  ansible.builtin.import_tasks: start_connector.yml
  when: curfew_is_connector

- name: Prove that a kill works
  ansible.builtin.import_tasks: drill.yml
