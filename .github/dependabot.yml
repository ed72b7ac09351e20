# SPDX-License-Identifier: Apache-2.0
#
# npm is left out: its packages are not shipped, and make check wants lockfiles that name no registry.
version: 2
updates:
  - package-ecosystem: gomod
    directories: [/, /packaging/nfpm, /test/kit/opa/server, /test/kit/tools]
    schedule: {interval: weekly}
    groups:
      go: {patterns: ["*"]}

  - package-ecosystem: github-actions
    directory: /
    schedule: {interval: monthly}
