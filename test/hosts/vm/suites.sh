# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
#
# Gets packages from any suite of Debian, and changes no package source of this machine. A script reads image.sh first.
: "${work:?}"

# with_suites runs a program of apt with sources and lists of its own.
with_suites() {
	"$1" -o "Dir::Etc::SourceList=$work/apt/sources.list" -o Dir::Etc::SourceParts=- \
		-o "Dir::State=$work/apt" -o Dir::State::status=/dev/null \
		-o "Dir::Cache=$work/apt" -o Dir::Cache::pkgcache=pkgcache.bin \
		-o APT::Architecture=amd64 -o APT::Architectures=amd64 -o APT::Sandbox::User=root \
		-o Acquire::Languages=none -o Acquire::GzipIndexes=false "${@:2}"
}

# read_suites fetches the lists for with_suites.
read_suites() { # SUITE...
	local mirror suite
	mirror=$(debian_mirror) || { echo "vm: apt knows no mirror of Debian: run apt-get update on Debian" >&2; exit 1; }

	mkdir -p "$work"/apt/{lists,archives}/partial
	for suite; do
		echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg target=Packages] $mirror $suite main"
	done >"$work/apt/sources.list"
	with_suites apt-get update -qq --error-on=any # without the backports, an old package would pass for the newest
}
