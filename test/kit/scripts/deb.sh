#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Builds this machine's package for Debian, and starts the program in it. A guest of test/hosts/vm/vm.sh installs it.
set -euo pipefail
cd "$(dirname "$0")/../../.."
. test/kit/scripts/goenv.sh

CLIENTS='' FORMATS=deb packaging/build.sh "$(go env GOARCH)"

root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
dpkg-deb --extract dist/*.deb "$root"
"$root/usr/bin/curfew" version | grep -F "$(packaging/version.sh)"
