#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Prints the version of the checkout in the current directory. dpkg and rpm sort the forms in this order:
#
#	0~20261201100000.abcdef0       before the first tag: the commit's time in UTC, and its hash
#	1.2.3~rc1                      the tag v1.2.3-rc1
#	1.2.3                          the tag v1.2.3
#	1.2.3+20261201100000.abcdef0   a later commit
#
# Uncommitted changes add "+dirty". After a plain go build, packageVersion in cmd/curfew gives the same string.
set -euo pipefail

# highest_tag prints the highest version among the tags that the options of git tag select.
highest_tag() {
	git -c versionsort.suffix=- tag --sort=version:refname "$@" |
		sed -En 's/^v([0-9]+\.[0-9]+\.[0-9]+(-[0-9A-Za-z.-]+)?)$/\1/p' | tail -n 1 | tr - '~'
}

if ! hash=$(git rev-parse --verify HEAD 2>/dev/null); then
	echo unknown
	exit
fi
version=$(highest_tag --points-at HEAD)
if [ -z "$version" ]; then
	base=$(highest_tag --merged HEAD)
	prefix=${base:+$base+}
	time=$(TZ=UTC git log -1 --no-show-signature --format=%cd --date=format-local:%Y%m%d%H%M%S)
	version=${prefix:-0~}$time.${hash:0:7}
fi
[ -z "$(git status --porcelain)" ] || version+=+dirty
echo "$version"
