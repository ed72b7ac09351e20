#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Checks the checksums in dist/, and that each package, archive and image there has the version of this checkout: in its
# name, in its metadata and in its program. Also checks the manual in each package and archive.
set -euo pipefail
cd "$(dirname "$0")/../../.."
want=${VERSION:-$(packaging/version.sh)}
# The pages that shipped code names, in messages or comments.
pages=$(git grep -ohE 'docs/[a-z/-]+\.md' -- agent bpf cmd gossip packaging proxy ':!*_test.go' | sort -u)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

fail() {
	echo "versions: dist/$file: $*; check packaging/build.sh" >&2
	exit 1
}

expect() { # PLACE VERSION
	[ "$2" = "$want" ] || fail "$1 has the version \"$2\", want $want"
}

# check_program asks a program for its version. One for another system must contain the string.
check_program() { # FILE
	if cmp -s "$1" "$(dpkg --print-architecture)/curfew"; then
		expect "the program" "$("$1" version -o json | jq -r .version)"
	else
		grep -qaF -- "$want" "$1" || fail "the program does not contain the version $want"
	fi
}

# check_pages wants the given pages, and the targets of their links.
check_pages() { # DIRECTORY PAGE...
	local page target
	for page in "${@:2}"; do
		[ -s "$1/$page" ] || fail "the manual lacks $page"
		while read -r target; do
			[ -e "$(dirname "$1/$page")/$target" ] || fail "$page links to $target, which the manual lacks"
		done < <(grep -oP '\]\(\K[^):#]+(?=[)#])' "$1/$page")
	done
}

# check_manual wants every page that the programs name, and the target of every link in the manual.
check_manual() { # DIRECTORY
	local all
	mapfile -t all < <(echo "$pages" && cd "$1" && find docs -name '*.md')
	check_pages "$1" README.md SECURITY.md "${all[@]}"
}

check_image() { # OCI-LAYOUT
	local blobs=$1/blobs list manifests manifest config layer
	list=$(jq -r '.manifests[0].digest' "$1/index.json")
	manifests=$(jq -er '.manifests[].digest' "$blobs/${list/://}")
	for manifest in $manifests; do
		config=$(jq -r .config.digest "$blobs/${manifest/://}")
		layer=$(jq -r '.layers[-1].digest' "$blobs/${manifest/://}")
		expect "the label" "$(jq -r '.config.Labels["org.opencontainers.image.version"]' "$blobs/${config/://}")"
		tar -C "$1" -xf "$blobs/${layer/://}" usr/bin/curfew
		check_program "$1/usr/bin/curfew"
	done
}

cd dist
sha256sum --check --quiet --strict SHA256SUMS
while read -r _ file; do
	[[ $file == curfew[-_]"$want"[-_.]* ]] || fail "the name does not have the version $want"
	into=$work/$file
	mkdir "$into"
	case $file in
	*.deb)
		expect "the package" "$(dpkg-deb --field "$file" Version)"
		dpkg-deb --extract "$file" "$into"
		check_program "$into/usr/bin/curfew"
		check_manual "$into/usr/share/doc/curfew"
		;;
	*.rpm)
		expect "the package" "$(rpm --query --package --queryformat '%{VERSION}' "$file")"
		bsdtar -C "$into" -xf "$file" 2>"$work/log" || fail "$(cat "$work/log")" # it warns of absolute names
		check_program "$into/usr/bin/curfew"
		check_manual "$into/usr/share/doc/curfew"
		;;
	*.oci.tar)
		bsdtar -C "$into" -xf "$file"
		check_image "$into"
		;;
	*)
		bsdtar -C "$into" -xf "$file"
		check_program "$into"/curfew*
		check_pages "$into" docs/guides/{clients,addresses,troubleshooting}.md docs/reference/client.md
		;;
	esac
	rm -rf "$into"
done <SHA256SUMS
echo "versions: all $(wc -l <SHA256SUMS) files have the version $want, and the packages and archives have their pages"
