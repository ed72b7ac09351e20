# SPDX-License-Identifier: Apache-2.0
#
# Asks all members of the inventory, also those that --limit leaves out. Sets curfew_views to the output of
# `curfew nodes` of each one whose agent answers. Its first node is the member itself.
---
- name: Query each node about its cluster
  ansible.builtin.command: curfew nodes -o json
  delegate_to: "{{ item }}"
  loop: "{{ curfew_all_members }}"
  run_once: true
  register: curfew_answers
  ignore_unreachable: true
  ignore_errors: true # or else a member that is off would end the play
  changed_when: false
  failed_when: false

- name: Collect the responses
  ansible.builtin.set_fact:
    curfew_views: "{{ dict(curfew_given | map(attribute='item') | zip(curfew_texts | map('from_json'))) }}"
  vars:
    curfew_given: "{{ curfew_answers.results | selectattr('stdout', 'defined') | selectattr('stdout') | list }}"
    curfew_texts: "{{ curfew_given | map(attribute='stdout') | list }}"
  run_once: true
