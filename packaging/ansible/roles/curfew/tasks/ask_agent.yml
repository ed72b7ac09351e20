# SPDX-License-Identifier: Apache-2.0
#
# Sets curfew_agent to the status of this host's agent.
---
- name: Get the agent's status
  ansible.builtin.command: curfew status -o json
  register: curfew_status
  changed_when: false
  failed_when: curfew_status.stdout == '' # an agent that is not ready answers, too
