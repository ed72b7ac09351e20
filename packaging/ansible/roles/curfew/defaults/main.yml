# SPDX-License-Identifier: Apache-2.0
#
# The role builds one cluster from the inventory's groups curfew_members and curfew_connectors.
---
# The .deb or .rpm file to install, on the computer that runs Ansible.
curfew_package: ""

# A member's curfew.yaml, in Curfew's own keys.
curfew_config: {}

# The contents of further files in a member's /etc/curfew, by name, such as the client secret. Only root can read them,
# and they never appear in Ansible's output.
curfew_files: {}

# A connector's connector.yaml, without join, and the labels with which it joins.
curfew_connector: {}
curfew_connector_labels: {}

# Lets the role restart an agent or a connector for a change that needs it. A restart cuts that host's connections.
curfew_allow_cuts: false
