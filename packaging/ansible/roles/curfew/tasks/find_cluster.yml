# SPDX-License-Identifier: Apache-2.0
#
# Sets curfew_authority to the member at which the later tasks change the cluster.
---
- name: Ask the members
  ansible.builtin.import_tasks: ask_members.yml

- name: Check the members' answers
  run_once: true
  block:
    - name: Check that the agents of this play answer
      ansible.builtin.assert:
        that: curfew_members_in_play | difference(curfew_views | list) | length == 0
        fail_msg: >-
          The agent does not answer on: {{ curfew_members_in_play | difference(curfew_views | list) | join(', ') }}.
          See its log there: journalctl -u curfew
        quiet: true

    - name: Check that each member has a name of its own
      ansible.builtin.assert:
        that: curfew_names | unique | length == curfew_names | length
        fail_msg: Members share a name, so set `name` in curfew_config. The names are {{ curfew_names | join(', ') }}.
        quiet: true
      vars:
        curfew_names: "{{ curfew_views.values() | map(attribute='node') | list }}"

    - name: Check that the members are in one cluster
      ansible.builtin.assert:
        that: curfew_joined | map(attribute='value.id') | unique | length <= 1
        fail_msg: >-
          The members are in several clusters:
          {{ dict(curfew_joined | map(attribute='key') | zip(curfew_joined | map(attribute='value.id'))) }}.
          Join the hosts of the wrong one by hand; see "When a host is rebuilt" in docs/guides/lost-node.md.
        quiet: true

    # It may have been stolen, so the role does not let it in again.
    - name: Check that no member was removed
      ansible.builtin.assert:
        that: curfew_removed | length == 0
        fail_msg: >-
          An operator has removed these members from the cluster: {{ curfew_removed | join(', ') }}. Take them out of
          the inventory. To let one join again, run `apt purge curfew` on it, or rebuild it.
        quiet: true
      vars:
        curfew_removed: >-
          {{ curfew_joined | selectattr('value.removed', 'defined') | map(attribute='key')
             | select('in', curfew_members_in_play) | list }}

- name: Found a cluster if no member has one
  ansible.builtin.include_tasks: found.yml
  when: curfew_joined | length == 0

- name: Check that an authority answers
  ansible.builtin.assert:
    that: curfew_authorities | length > 0
    fail_msg: >-
      No authority of the cluster answers. Start one. If all are lost, see "When the only authority is lost" in
      docs/guides/lost-node.md.
    quiet: true
  run_once: true

- name: Choose the authority that changes the cluster
  ansible.builtin.set_fact:
    curfew_authority: "{{ curfew_authorities | first }}"
  run_once: true
