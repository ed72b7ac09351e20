# SPDX-License-Identifier: Apache-2.0
#
# The role builds one cluster from the inventory's curfew_members and curfew_connectors groups.
---
# The .deb or .rpm file to install, on the computer that runs Ansible.
curfew_package: ""

# A node's curfew.yaml, using Curfew's own keys.
curfew_config: {}

# The contents of additional files in a node's /etc/curfew, such as the client secret, by name. Only root can read them,
# and they never appear in Ansible's output.
curfew_files: {}

# A connector's connector.yaml, without join, and the labels that it joins with.
curfew_connector: {}
curfew_connector_labels: {}

# Lets the role restart an agent or a connector when a change requires it. A restart closes that host's connections.
curfew_allow_cuts: false
