# SPDX-License-Identifier: Apache-2.0
#
# What the tasks derive from the inventory and from Curfew's answers. None of it is a setting.
---
curfew_all_members: "{{ groups.curfew_members | default([]) }}"
curfew_members_in_play: "{{ curfew_all_members | select('in', ansible_play_hosts_all) | list }}"
curfew_is_member: "{{ inventory_hostname in curfew_all_members }}"
curfew_is_connector: "{{ inventory_hostname in groups.curfew_connectors | default([]) }}"

curfew_header: "# Written by Ansible. The next run replaces any change.\n"
curfew_schema_line: "# yaml-language-server: $schema=/usr/share/curfew/curfew.schema.json\n"

# The detour through JSON decrypts values from a vault. Newer versions of to_nice_yaml would write their ciphertext.
curfew_config_text: >-
  {{ curfew_schema_line ~ curfew_header
     ~ curfew_config | to_json(vault_to_text=true) | from_json | to_nice_yaml(indent=2, width=999) }}

curfew_connector_name: "{{ curfew_connector.name | default(inventory_hostname_short) | string | lower }}"
curfew_full_connector: "{{ curfew_connector | combine({'name': curfew_connector_name}) }}"
curfew_connector_text: >-
  {{ curfew_header ~ curfew_full_connector | to_json(vault_to_text=true) | from_json | to_nice_yaml(indent=2) }}

# JSON spells true as curfew.yaml does, and Python doesn't.
curfew_label_list: >-
  {{ curfew_connector_labels | zip(curfew_connector_labels.values() | map('to_json', vault_to_text=true) | map('trim', '"'))
     | map('join', '=') | sort }}

# The keys whose values may be numbers or Booleans. All others take text, which Ansible changes if it reads it as one
# of these: 0012345 becomes 5349, and no becomes false.
curfew_number_keys:
  [connections, max, max_connections, max_header_size, max_per_user, max_size_mb, public_port, size, tls_min,
   unauthenticated, unauthenticated_per_source]
curfew_boolean_keys:
  [access_tokens, allow, allow_public, bearer, ca_only, count_keepalives, device, enabled, forbid_keep_active,
   front_channel_logout, give, identity_token, ignore_activity, local, metrics_public, outlive_token, passthrough,
   per_request, post_logout_redirect, processes, proxy_protocol, require_refresh_token, serve_removed,
   signed_assertions, spare_shared, start_alone, take, trust_unverified_email, warning_bar]

# How many hosts ask the authority at a time. By default, its sshd begins to refuse logins above ten.
curfew_logins_at_once: 4

curfew_allow_cuts_hint: To allow that, run the playbook at a quiet time with -e curfew_allow_cuts=true.

# From the last run of ask_agent.yml.
curfew_agent: "{{ (curfew_status.stdout | from_json).local_agent }}"

# From the last run of ask_members.yml.
curfew_joined: "{{ curfew_views | dict2items | rejectattr('value.waiting', 'defined') | list }}"
curfew_authorities: >-
  {{ curfew_joined | rejectattr('value.removed', 'defined') | selectattr('value.nodes.0.role', 'eq', 'authority')
     | sort(attribute='value.ready', reverse=true) | map(attribute='key') | list }}
