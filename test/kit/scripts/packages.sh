#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Builds the packages and checks what the virtual machines do not: the programs for arm64 start, and the packages for Red Hat install. As root.
# Its arguments go to packaging/build.sh.
set -euo pipefail
cd "$(dirname "$0")/../../.."
test/kit/scripts/setup.sh packages
packaging/build.sh "$@"
test/kit/scripts/versions.sh
ls dist/curfew-*-{linux,macos}-{amd64,arm64}.tar.gz dist/curfew-*-windows-{amd64,arm64}.zip >/dev/null
for program in curfew curfew-demo; do
	qemu-aarch64-static "dist/arm64/$program" --help >/dev/null
done
root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
for arch in x86_64 aarch64; do
	rpm --root "$root/$arch" --ignorearch --nodeps --noscripts -i dist/*."$arch".rpm
	rpm --root "$root/$arch" --nodeps --noscripts -V curfew
	cmp packaging/curfew.schema.json "$root/$arch/usr/share/curfew/curfew.schema.json"
done
echo "packages: the programs for arm64 start, and the packages for Red Hat install"
