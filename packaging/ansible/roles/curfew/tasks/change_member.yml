# SPDX-License-Identifier: Apache-2.0
#
# Puts the files and the program of a running agent into use: by a reload, or else an upgrade, or else a restart. The
# agent says what is missing, so a run also finishes what an earlier one has left.
---
- name: Write the files
  ansible.builtin.import_tasks: write_member.yml

- name: Apply the files
  when: not ansible_check_mode
  vars:
    curfew_is_old: "{{ curfew_agent.version != (curfew_version.stdout | from_json).version }}"
    curfew_unused_keys: "{{ curfew_agent.needs_restart | default([]) }}"
    curfew_upgrade_outcome: "{{ (curfew_upgrade.stdout | default('{}', true) | from_json).outcome | default('') }}"
  block:
    - name: Get the installed version
      ansible.builtin.command: curfew version -o json
      register: curfew_version
      changed_when: false

    - name: Check what's in use
      ansible.builtin.import_tasks: ask_agent.yml

    # An old program may not know the new keys. Its upgrade reads the files, too.
    - name: Check what a reload would change
      ansible.builtin.command: curfew reload --dry-run -o json
      register: curfew_trial
      changed_when: false
      failed_when: curfew_trial.rc not in [0, 3] # 3: a policy engine has not answered
      when: not curfew_is_old

    - name: Reload
      ansible.builtin.command: curfew reload
      register: curfew_reload
      changed_when: true
      when:
        - not curfew_is_old
        - >-
          curfew_written_files is changed or curfew_written_config is changed or curfew_unused_keys | length > 0
          or (curfew_trial.stdout | from_json).changed | default([], true) | length > 0
          or (curfew_trial.stdout | from_json).needs_restart | default([], true) | length > 0

    - name: Check what's in use after the reload
      ansible.builtin.import_tasks: ask_agent.yml

    - name: Upgrade
      ansible.builtin.command: curfew upgrade -o json
      register: curfew_upgrade
      changed_when: curfew_upgrade.rc == 0
      failed_when: false
      when: curfew_is_old or curfew_unused_keys | length > 0

    - name: Show the agent's output
      ansible.builtin.debug:
        msg: "{{ curfew_said }}"
      vars:
        curfew_said: >-
          {{ curfew_reload.stdout_lines | default([]) + curfew_reload.stderr_lines | default([])
             + curfew_upgrade.stderr_lines | default([]) }}
      when: curfew_said | length > 0

    - name: Check what's in use after the upgrade
      ansible.builtin.import_tasks: ask_agent.yml

    # An upgrade cannot open an address that overlaps an open one. It then changes nothing, and a restart helps.
    - name: Decide whether to restart
      ansible.builtin.set_fact:
        curfew_needs_restart: >-
          {{ curfew_upgrade_outcome == 'incompatible'
             or (curfew_upgrade_outcome in ['upgraded', 'unchanged'] and curfew_unused_keys | length > 0) }}

    - name: Stop after a failed upgrade
      ansible.builtin.fail:
        msg: "{{ ['The upgrade failed, so no more nodes will be changed.'] + curfew_upgrade.stderr_lines }}"
      when: curfew_upgrade.rc | default(0) != 0 and not curfew_needs_restart

    - name: Stop before closing connections
      ansible.builtin.fail:
        msg: >-
          The agent needs a restart for: {{ curfew_unused_keys | join(', ') or 'the new version' }}. A restart closes
          its connections. {{ curfew_allow_cuts_hint }} Otherwise, undo the change, because the new file is already in
          place and would apply at the next start. No more nodes will be changed.
      when: curfew_needs_restart and not curfew_allow_cuts | bool

    - name: Restart the agent
      ansible.builtin.systemd:
        name: curfew
        state: restarted
      when: curfew_needs_restart

    - name: Wait for the agent to catch up
      ansible.builtin.command: curfew nodes -o json
      register: curfew_nodes
      vars:
        curfew_view: "{{ curfew_nodes.stdout | default('{}', true) | from_json }}"
      until: curfew_view.ready | default(false) or curfew_view.waiting is defined
      retries: 60
      delay: 2
      changed_when: false
      failed_when: false
      when: curfew_needs_restart
