# SPDX-License-Identifier: Apache-2.0
#
# Sets curfew_authority to the member at which the later tasks change the cluster.
---
- name: Query the nodes
  ansible.builtin.import_tasks: ask_members.yml

- name: Check the nodes' responses
  run_once: true
  block:
    - name: Check that the agents in this play respond
      ansible.builtin.assert:
        that: curfew_members_in_play | difference(curfew_views | list) | length == 0
        fail_msg: >-
          No response from the agent on: {{ curfew_members_in_play | difference(curfew_views | list) | join(', ') }}.
          See the log on each host: journalctl -u curfew
        quiet: true

    - name: Check that each node has a unique name
      ansible.builtin.assert:
        that: curfew_names | unique | length == curfew_names | length
        fail_msg: >-
          Some nodes share a name, so set `name` in curfew_config. The names are {{ curfew_names | join(', ') }}.
        quiet: true
      vars:
        curfew_names: "{{ curfew_views.values() | map(attribute='node') | list }}"

    - name: Check that the nodes are in one cluster
      ansible.builtin.assert:
        that: curfew_joined | map(attribute='value.id') | unique | length <= 1
        fail_msg: >-
          The nodes are in more than one cluster:
          {{ dict(curfew_joined | map(attribute='key') | zip(curfew_joined | map(attribute='value.id'))) }}.
          Manually join the hosts that are in the wrong one; see docs/guides/recovery.md#rebuilt-hosts.
        quiet: true

    # It may have been stolen, so the role does not let it in again.
    - name: Check that no node was removed
      ansible.builtin.assert:
        that: curfew_removed | length == 0
        fail_msg: >-
          An administrator removed these nodes from the cluster: {{ curfew_removed | join(', ') }}. Take them out of
          the inventory. To let one join again, run `apt purge curfew` on it, or rebuild it.
        quiet: true
      vars:
        curfew_removed: >-
          {{ curfew_joined | selectattr('value.removed', 'defined') | map(attribute='key')
             | select('in', curfew_members_in_play) | list }}

- name: Create a cluster if no node has one
  ansible.builtin.include_tasks: found.yml
  when: curfew_joined | length == 0

- name: Check that an authority node responds
  ansible.builtin.assert:
    that: curfew_authorities | length > 0
    fail_msg: >-
      No response from any authority node. Start one. If they're all lost, see
      docs/guides/recovery.md#reset-the-cluster.
    quiet: true
  run_once: true

- name: Choose the authority node that will change the cluster
  ansible.builtin.set_fact:
    curfew_authority: "{{ curfew_authorities | first }}"
  run_once: true
