# SPDX-License-Identifier: Apache-2.0
#
# Founds a cluster only if no member of the inventory can have one. Kills do not cross from one cluster to another.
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

- name: Found the cluster
  when: curfew_joined | length == 0
  run_once: true
  block:
    - name: Look for traces of an agent on the members that have not answered
      ansible.builtin.stat:
        path: "{{ item.1 }}"
      delegate_to: "{{ item.0 }}"
      loop: >-
        {{ curfew_all_members | difference(curfew_views | list)
           | product(['/etc/curfew/curfew.yaml', '/var/lib/curfew/state']) | list }}
      register: curfew_traces
      ignore_unreachable: true
      ignore_errors: true # or else a member that is off would end the play

    - name: Check that no member can have a cluster
      ansible.builtin.assert:
        that: curfew_doubtful | length == 0 and curfew_members_in_play | length > 0
        fail_msg: >-
          No member that answers has a cluster, and the role founds none.
          {{ 'These may have one: ' ~ curfew_doubtful | join(', ') ~ '.' if curfew_doubtful else '' }}
          Start all members, and run the playbook without --limit. Take hosts that are lost for good out of the
          inventory.
        quiet: true
      vars:
        curfew_seen: "{{ curfew_traces.results | default([]) | selectattr('stat', 'defined') | list }}"
        curfew_unseen: "{{ curfew_traces.results | default([]) | rejectattr('stat', 'defined') | list }}"
        curfew_doubtful: >-
          {{ (curfew_unseen + curfew_seen | selectattr('stat.exists') | list) | map(attribute='item.0') | unique
             | list }}

    # The founder keeps its fingerprint, so an agent that was in use before comes first.
    - name: Make one member the first of the cluster
      ansible.builtin.command: curfew cluster init
      delegate_to: "{{ (curfew_in_use + curfew_members_in_play) | first }}"
      changed_when: true
      vars:
        curfew_in_use: >-
          {{ curfew_members_in_play | map('extract', hostvars) | selectattr('curfew_was_running')
             | map(attribute='inventory_hostname') | list }}

- name: Ask the members again
  ansible.builtin.include_tasks: ask_members.yml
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
