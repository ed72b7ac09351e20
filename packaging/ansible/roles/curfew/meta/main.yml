# SPDX-License-Identifier: Apache-2.0
---
galaxy_info:
  role_name: curfew
  namespace: curfew
  author: The Curfew authors
  description: Builds and updates a Curfew cluster without dropping connections
  license: Apache-2.0
  min_ansible_version: "2.14"
  platforms:
    - {name: Debian, versions: [bookworm]}
dependencies: []
