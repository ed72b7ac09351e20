# SPDX-License-Identifier: Apache-2.0
#
# What the packages contain. build.sh makes dist/, and sets ARCH and VERSION.
name: curfew
arch: ${ARCH}
version: ${VERSION}
version_schema: none
section: net
priority: optional
maintainer: The Curfew authors <curfew@example.com>
description: |
  Single sign-on and connection termination for any TCP service
  Curfew has users sign in through an OpenID or SAML provider before they
  reach a TCP service. When a session expires or is killed, the kernel
  closes its connections.
homepage: https://github.com/curfew-proxy/curfew
license: Apache-2.0 AND (GPL-2.0-only OR BSD-2-Clause)
umask: 0o022

scripts:
  postinstall: packaging/scripts/postinstall.sh
  preremove: packaging/scripts/preremove.sh
  postremove: packaging/scripts/postremove.sh

contents:
  - {src: "dist/${ARCH}/", dst: /usr/bin, type: tree, expand: true}
  - {src: packaging/curfew.service, dst: /usr/lib/systemd/system/curfew.service, file_info: {mode: 0o644}}
  - src: packaging/curfew-connector.service
    dst: /usr/lib/systemd/system/curfew-connector.service
    file_info: {mode: 0o644}
  - src: packaging/curfew-connector-processes.service
    dst: /usr/lib/systemd/system/curfew-connector-processes.service
    file_info: {mode: 0o644}
  - {dst: /etc/curfew, type: dir, file_info: {mode: 0o755}}
  # Not curfew.yaml: dpkg would ask about every change of a file that curfew setup has written.
  - {src: packaging/example.yaml, dst: /etc/curfew/example.yaml, type: config, file_info: {mode: 0o644}}
  - {src: packaging/curfew.schema.json, dst: /usr/share/curfew/curfew.schema.json, file_info: {mode: 0o644}}
  - {src: docs/reference/openapi.json, dst: /usr/share/curfew/openapi.json, file_info: {mode: 0o644}}
  - src: packaging/needrestart.conf
    dst: /etc/needrestart/conf.d/curfew.conf
    type: config
    file_info: {mode: 0o644}
  - {src: dist/manuals/man, dst: /usr/share/man/man1, type: tree}
  - {src: dist/manuals/curfew.bash, dst: /usr/share/bash-completion/completions/curfew}
  - {src: dist/manuals/curfew.fish, dst: /usr/share/fish/vendor_completions.d/curfew.fish}
  - {src: dist/manuals/curfew.zsh, dst: /usr/share/zsh/vendor-completions/_curfew, packager: deb}
  - {src: dist/manuals/curfew.zsh, dst: /usr/share/zsh/site-functions/_curfew, packager: rpm}
  - {src: dist/manuals/doc, dst: /usr/share/doc/curfew, type: tree}
  - {src: packaging/alerts.yaml, dst: /usr/share/doc/curfew/alerts.yaml, file_info: {mode: 0o644}}
  - {src: packaging/copyright, dst: /usr/share/doc/curfew/copyright, file_info: {mode: 0o644}}
  - {src: "LICENSES/*.txt", dst: /usr/share/doc/curfew/licenses/, file_info: {mode: 0o644}}
  - {src: dist/manuals/libraries.txt, dst: /usr/share/doc/curfew/licenses/libraries.txt}

overrides:
  deb:
    depends: [passwd]
    recommends: [systemd]
  rpm:
    depends: [shadow-utils]

deb:
  compression: zstd
rpm:
  compression: zstd
  buildhost: localhost # not the name of this machine: the same sources make the same package
