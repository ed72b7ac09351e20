# SPDX-License-Identifier: Apache-2.0
---
- name: Stop on all hosts as soon as one fails
  any_errors_fatal: true
  environment:
    XDG_CONFIG_HOME: /nonexistent # so that a session of root's own changes no answer
  block:
    - name: Check the inventory
      ansible.builtin.import_tasks: check_inventory.yml

    - name: Install the package
      ansible.builtin.import_tasks: install.yml
      when: curfew_is_member or curfew_is_connector

    # With --check, a new host has no program to ask.
    - name: Check the nodes' files
      ansible.builtin.import_tasks: check_member.yml
      when: curfew_is_member and curfew_program.stat.exists

    - name: Check the connectors' files
      ansible.builtin.import_tasks: check_connector.yml
      when: curfew_is_connector and curfew_program.stat.exists

    - name: Start the nodes that aren't running
      ansible.builtin.import_tasks: start_member.yml
      when: curfew_is_member and curfew_program.stat.exists

    # Each item includes the file for one host, so the hosts take turns. Those that did not run take one, too: systemd
    # may have started them with their old files in the meantime.
    - name: Update the nodes, one at a time
      ansible.builtin.include_tasks: change_member.yml
      loop: "{{ curfew_members_in_play }}"
      loop_control:
        loop_var: curfew_turn
      when: curfew_turn == inventory_hostname and (curfew_was_running | default(false) or not ansible_check_mode)

    - name: Write the connectors' files
      ansible.builtin.import_tasks: write_connector.yml
      when: curfew_is_connector and curfew_program.stat.exists

    - name: Build the cluster
      ansible.builtin.include_tasks: build_cluster.yml
      when: not ansible_check_mode
