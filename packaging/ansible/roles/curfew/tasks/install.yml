# SPDX-License-Identifier: Apache-2.0
#
# Installs the package. Agents and connectors that run keep their old program for now.
---
- name: Create a directory for the package
  ansible.builtin.file:
    path: /var/cache/curfew
    state: directory
    mode: "0755"

- name: Copy the package
  ansible.builtin.copy:
    src: "{{ curfew_package }}"
    dest: /var/cache/curfew/curfew{{ curfew_package | splitext | last }}
    mode: "0644"
  register: curfew_copy
  diff: false

# With --check, a new file has not arrived.
- name: Install the package file
  when: not (ansible_check_mode and curfew_copy is changed)
  environment:
    CURFEW_SKIP_UPGRADE: "1" # the package's script would hide a failed upgrade, and may restart the agent
  block:
    # On a new host, unattended-upgrades often has dpkg's lock. With a file, the module ignores its lock_timeout.
    - name: Install the .deb
      ansible.builtin.apt:
        deb: /var/cache/curfew/curfew.deb
      register: curfew_dpkg
      until: curfew_dpkg.stderr | default('') is not search('dpkg.* (lock|locked) ')
      retries: 120
      delay: 5
      when: curfew_package.endswith('.deb')

    - name: Install the .rpm
      ansible.builtin.dnf:
        name: /var/cache/curfew/curfew.rpm
        disable_gpg_check: true # the packages are not signed
        lock_timeout: 600
      when: curfew_package.endswith('.rpm')

    # Unlike apt, the module dnf skips an older package and reports success.
    - name: Check that the installed version matches the .rpm
      ansible.builtin.import_tasks: check_rpm.yml
      when: curfew_package.endswith('.rpm') and not ansible_check_mode

- name: Look for the program
  ansible.builtin.stat:
    path: /usr/bin/curfew
    get_checksum: false
  register: curfew_program
