# SPDX-License-Identifier: Apache-2.0
#
# Joins a connector that needs it, and restarts one that has changed. compare_connector.yml has allowed the cut.
---
- name: Deploy the connector
  vars:
    curfew_must_rejoin: "{{ 'name' in curfew_connector_changes or 'labels' in curfew_connector_changes }}"
    curfew_needs_token: "{{ not curfew_membership.joined or curfew_must_rejoin }}"
    curfew_namesakes: >-
      {{ curfew_earlier.stdout | default('[]', true) | from_json | selectattr('name', 'eq', curfew_connector_name)
         | list }}
    curfew_runs_old_program: >-
      {{ curfew_connector_serves and curfew_running.stat.inode | default(0) != curfew_program.stat.inode }}
    curfew_restarts: >-
      {{ curfew_needs_token or curfew_connector_changes | length > 0
         or (curfew_runs_old_program and curfew_allow_cuts | bool) }}
  block:
    - name: Check which program the connector is running
      ansible.builtin.stat:
        path: /proc/{{ curfew_connector_unit.status.MainPID }}/exe
        follow: true
        get_checksum: false
        get_mime: false
        get_attributes: false
      register: curfew_running
      when: curfew_connector_serves

    # Nodes work with connectors of the previous release.
    - name: Report that the old connector is still running
      ansible.builtin.debug:
        msg: >-
          The connector runs the old version until it's restarted, which closes its connections.
          {{ curfew_allow_cuts_hint }}
      when: curfew_runs_old_program and not curfew_restarts

    # The members notice within a minute that the old host is gone.
    - name: Look for an existing connector with this name
      ansible.builtin.command: curfew connectors -o json
      delegate_to: "{{ curfew_authority }}"
      throttle: "{{ curfew_logins_at_once }}"
      register: curfew_earlier
      until: curfew_namesakes | selectattr('nodes', 'defined') | list | length == 0
      retries: 30
      delay: 2
      changed_when: false
      ignore_errors: true # the next task says more
      when: curfew_membership.name | default('') != curfew_connector_name

    - name: Stop if a connector with this name is running
      ansible.builtin.fail:
        msg: Another running connector is named {{ curfew_connector_name }}. Stop it, or give this host another name.
      when: curfew_earlier is failed

    # A certificate has the name and the labels, so new ones need a new key. A rebuilt host has one anyway.
    - name: Remove this connector's old key
      ansible.builtin.command:
        argv: [curfew, cluster, remove, --connector, "{{ item }}"]
      loop: >-
        {{ ([curfew_membership.name] if curfew_must_rejoin else []) + curfew_namesakes | map(attribute='name') | list }}
      delegate_to: "{{ curfew_authority }}"
      throttle: "{{ curfew_logins_at_once }}"
      register: curfew_removal
      changed_when: true
      failed_when: curfew_removal.rc not in [0, 3] # 3: a member is silent, which the drill reports

    - name: Give the connector a token
      ansible.builtin.import_tasks: give_token.yml
      vars:
        curfew_token_flags: >-
          {{ ['--connector', curfew_connector_name] + curfew_label_list | map('regex_replace', '^', '--label=') | list }}
        curfew_token_file: /run/curfew-connector-join.env
      when: curfew_needs_token

    - name: Start and enable the connector
      ansible.builtin.systemd:
        name: curfew-connector
        state: "{{ 'restarted' if curfew_restarts else 'started' }}"
        enabled: true

    - name: Wait until the connector has joined
      ansible.builtin.command: curfew connector status -o json
      register: curfew_connector_status
      until: curfew_connector_status.stdout | from_json != curfew_membership
      retries: 60
      delay: 2
      changed_when: false
      ignore_errors: true # the token must go first
      when: curfew_needs_token

    - name: Delete the connector's token
      ansible.builtin.file:
        path: /run/curfew-connector-join.env
        state: absent

    # Its next tries would lack the token, and hide the cause in the log.
    - name: Stop the connector if it didn't join
      ansible.builtin.systemd:
        name: curfew-connector
        state: stopped
      when: curfew_connector_status is failed

    - name: Stop after the connector failed to join
      ansible.builtin.fail:
        msg: "The connector failed to join. For details, see its log: journalctl -u curfew-connector"
      when: curfew_connector_status is failed

    # The connector starts this unit. By default it works without it, so a failure doesn't stop the run.
    - name: Get the state of process tracking from systemd
      ansible.builtin.systemd:
        name: curfew-connector-processes
      register: curfew_processes_unit

    - name: Report that process tracking failed
      ansible.builtin.debug:
        msg: >-
          Process tracking failed on this host, so
          {{ 'the connector refuses SSH logins' if curfew_connector.processes | default('') is sameas true
             else 'the processes that SSH users start will survive a kill' }}.
          For details, see its log: journalctl -u curfew-connector-processes
      when: curfew_processes_unit.status.Result != 'success'
