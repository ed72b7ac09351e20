#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Builds what a guest of vm.sh needs, and writes it to an archive, which becomes the guest's second disk. The packages
# and the container image for amd64 also stay in dist/.
#
#	files.sh /PATH/TO/ARCHIVE
set -euo pipefail
archive=${1:?usage: files.sh /PATH/TO/ARCHIVE}
cd "$(dirname "$0")/../../.."
. test/kit/scripts/goenv.sh

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$work/root/newer"

VERSION=999.0.0 CLIENTS='' FORMATS=deb packaging/build.sh amd64 # the guest upgrades to this one
cp dist/*.deb "$work/root/newer/"

CLIENTS='' packaging/build.sh --image amd64
test/kit/scripts/versions.sh
cp dist/*.deb dist/*.oci.tar packaging/kubernetes/curfew.yaml docs/guides/first-kill.md "$work/root/"
cp --parents go.mod docs/guides/production.md "$work/root/" # for kit.ManualBlocks

go test -c -vet=off -ldflags=-s -o "$work/root/vm.test" ./test/hosts/vm
go test -c -vet=off -ldflags=-s -tags vm -o "$work/root/bpf.test" ./bpf
tar -C "$work" -cf "$archive" root
