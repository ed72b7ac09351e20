# An example site with three nodes. See docs/guides/small-company.md.
---
all:
  vars:
    curfew_package: curfew.deb # in this directory

curfew_members:
  hosts:
    gw1: {ansible_host: 10.0.0.11}
    gw2: {ansible_host: 10.0.0.12}
    gw3: {ansible_host: 10.0.0.13}
  vars:
    curfew_files:
      client-secret: "{{ lookup('file', 'client-secret') | string }}"
    curfew_config: # this becomes /etc/curfew/curfew.yaml
      name: "{{ inventory_hostname }}"
      url: "https://{{ inventory_hostname }}.example.com:8443"
      cluster:
        listen: 0.0.0.0:7946
        advertise: "{{ ansible_host }}:7946"
      sessions: {absolute_timeout: 12h, idle_timeout: 1h}
      providers:
        - name: sso
          issuer: https://login.example.com
          client_id: curfew
          client_secret_file: client-secret
      admins:
        - allow: '"security" in identity.groups'
          roles: [view, kill]
      services:
        - name: db
          protocol: postgres
          upstream: 10.0.0.5:5432
          allow: '"dba" in identity.groups'
        - name: ssh # each connector's sshd
          protocol: ssh
          connectors: {}
          upstream: 127.0.0.1:22
          allow: '"ops" in identity.groups'
        - name: emergency # each node's own sshd, even if the node loses its majority
          protocol: ssh
          local: true
          partition: available
          upstream: 127.0.0.1:22
          allow: '"security" in identity.groups'

curfew_connectors:
  hosts:
    web1: {ansible_host: 10.0.1.21}
  vars:
    curfew_connector: # this becomes /etc/curfew/connector.yaml
      allow: [127.0.0.1:22]
