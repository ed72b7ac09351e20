#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Builds the packages for Debian and Red Hat, the archives for users, and SHA256SUMS, in dist/.
# The same commit and the same Go release make the same files.
#
#	[VERSION=1.2.3] build.sh [--image | --add] [ARCH...]     default: the version from git, for amd64 and arm64
#
# With --image it also builds a container image for all these architectures, as an OCI archive. It needs podman, but no daemon and no registry.
# CLIENTS lists the systems that get an archive; default: "linux darwin windows".
# FORMATS lists the kinds of packages; default: "deb rpm".
# With --add it keeps what an earlier run has built from the same sources, and adds other architectures and archives.
set -euo pipefail
cd "$(dirname "$0")/.."
go=${GO:-go}
export CGO_ENABLED=0 VERSION ARCH SOURCE_DATE_EPOCH
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)

# The manual, and the files that it links to. They keep their paths, because links and messages name them.
manual=(
	README.md CHANGELOG.md SECURITY.md CONTRIBUTING.md test/README.md docs
	packaging/{alerts.yaml,ansible,curfew.service,needrestart.conf,helm,kubernetes}
)

# The pages in the users' archives.
user_pages=(guides/clients.md guides/addresses.md guides/troubleshooting.md reference/client.md)
online=https://github.com/curfew-proxy/curfew/blob/main

# copy_user_pages copies those pages into a directory. Their links to other pages then lead to the repository.
copy_user_pages() { # DIRECTORY
	local page names
	names=$(IFS='|' && echo "${user_pages[*]}")
	for page in "${user_pages[@]}"; do
		mkdir -p "$1/${page%/*}"
		git show "HEAD:docs/$page" |
			sed -E -e "s,\]\(([a-z-]+\.md),]($online/docs/${page%/*}/\1,g" -e "s,\]\(\.\./,]($online/docs/,g" \
				-e "s,$online/docs/($names),../\1,g" >"$1/$page"
	done
}

# licences prints the licences of the libraries in the given programs.
licences() {
	$go list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}} {{.Version}} {{.Dir}}{{end}}{{end}}' "$@" | sort -u |
		while read -r path release folder; do
			printf '\n======== %s %s\n\n' "$path" "$release"
			find "$folder" -maxdepth 1 -type f \( -iname 'licen[sc]e*' -o -iname 'copying*' -o -iname 'notice*' \) | LC_ALL=C sort | xargs -d '\n' cat
		done
}

# build_archive packs the curfew program for a system and $ARCH with its licences and the users' pages. git writes
# both formats, with the time of the commit.
build_archive() { # GOOS
	local folder=dist/clients/$1-$ARCH format=tar.gz program=curfew page pages=()
	[ "$1" != windows ] || format=zip program=curfew.exe
	mkdir -p "$folder"
	if [ "$1" = linux ]; then
		ln -f "dist/$ARCH/curfew" "$folder/"
	else
		GOOS=$1 GOARCH=$ARCH $go build -trimpath -ldflags "-s -X main.version=$VERSION" -o "$folder/" ./cmd/curfew
	fi
	GOOS=$1 GOARCH=$ARCH licences ./cmd/curfew >"$folder/libraries.txt"
	copy_user_pages "$folder"
	for page in "${user_pages[@]}"; do pages+=("--prefix=docs/${page%/*}/" "--add-file=$folder/$page"); done
	TZ=UTC git -c tar.umask=022 archive --output "dist/curfew-$VERSION-${1/darwin/macos}-$ARCH.$format" \
		--prefix=LICENSES/ --add-file="$folder/libraries.txt" \
		"${pages[@]}" \
		--prefix= --add-file="$folder/$program" HEAD LICENSES
}

# build_image writes the container image of the given architectures to an archive. Podman's own files go to a temporary directory.
build_image() {
	local store layout=dist/image arch
	store=$(mktemp -d)
	pod() { podman --root "$store/root" --runroot "$store/run" --storage-driver vfs "$@"; }
	cp /etc/ssl/certs/ca-certificates.crt dist/
	for arch; do
		pod build --quiet --layers=false --platform "linux/$arch" --timestamp "$SOURCE_DATE_EPOCH" --manifest curfew \
			--label "org.opencontainers.image.version=$VERSION" --file packaging/container/Containerfile . >/dev/null
	done
	pod manifest push --quiet --all curfew "oci:$layout"
	tar -C "$layout" --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner -cf "dist/curfew-$VERSION.oci.tar" .
	rm -rf "$store" "$layout"
}

# start_afresh empties dist/, and builds what all packages share.
start_afresh() {
	rm -rf dist
	mkdir -p dist/manuals/doc
	git -c tar.umask=022 archive HEAD "${manual[@]}" | tar -xp -C dist/manuals/doc
	$go run -trimpath -tags manuals ./cmd/curfew dist/manuals
	gzip -9n dist/manuals/man/*
	licences ./cmd/curfew ./cmd/curfew-demo >dist/manuals/libraries.txt
	$go build -C packaging/nfpm -trimpath -o ../../dist/nfpm github.com/goreleaser/nfpm/v2/cmd/nfpm
}

# build_packages builds the programs and the packages for $ARCH.
build_packages() {
	GOOS=linux GOARCH=$ARCH $go build -trimpath -ldflags "-s -X main.version=$VERSION" -o "dist/$ARCH/" ./cmd/curfew ./cmd/curfew-demo
	find "dist/$ARCH" dist/manuals -exec touch -d "@$SOURCE_DATE_EPOCH" {} + # the packages contain these times
	for packager in ${FORMATS:-deb rpm}; do
		dist/nfpm package --config packaging/nfpm.yaml --packager "$packager" --target dist/
	done
}

# go.mod names the current patch release of Go, which the go command downloads unless GOTOOLCHAIN forbids that.
patched=$(awk '$1 == "toolchain" { print $2 }' go.mod)
in_use=$($go env GOVERSION)
printf '%s\n' "$patched" "${in_use%% *}" | sort --version-sort --check=quiet ||
	echo "warning: $in_use lacks the security fixes of $patched; for packages that you install, set GOTOOLCHAIN=auto" >&2

option=
if [[ ${1:-} == --image || ${1:-} == --add ]]; then
	option=$1
	shift
fi
VERSION=${VERSION:-$(packaging/version.sh)}
[ "$option" = --add ] || start_afresh
[ $# -gt 0 ] || set -- amd64 arm64
for ARCH; do
	[ -d "dist/$ARCH" ] || build_packages
	for system in ${CLIENTS-linux darwin windows}; do
		build_archive "$system"
	done
done
[ "$option" != --image ] || build_image "$@"
(cd dist && sha256sum -- curfew[-_]* >SHA256SUMS)
