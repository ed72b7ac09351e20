# SPDX-License-Identifier: Apache-2.0
---
- name: Curfew
  hosts: curfew_members:curfew_connectors
  become: true
  roles: [curfew]
