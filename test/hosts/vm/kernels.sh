#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Boots Debian's cloud kernels in QEMU with a bare initramfs, and runs the tests of test/hosts/kernels on each. It needs no
# KVM, and the guests have no network. It installs no kernel, and changes no package source of this machine.
#
#	kernels.sh [SERIES...]     such as 6.12, or "newest"; default: each series in the suites below
#
# PROGRAM can name another build of curfew. Kernels are kept in ~/.cache/curfew-vm, or in $CURFEW_VM_CACHE.
set -euo pipefail
program=${PROGRAM:+$(realpath -e "$PROGRAM")}
cd "$(dirname "$0")/../../.."
. test/kit/scripts/goenv.sh

suites=(bookworm bookworm-backports trixie trixie-backports)
limit=600 # seconds for a guest
work=$(mktemp -d)
root=$work/root
trap 'rm -rf "$work"' EXIT
trap 'exit 130' INT TERM
. test/hosts/vm/image.sh
. test/hosts/vm/suites.sh

# list_kernels writes the names of all kernel packages to $work/packages, and their releases to $work/releases.
list_kernels() {
	read_suites "${suites[@]}"

	with_suites apt-cache pkgnames linux- >"$work/packages"
	sed -n 's/^linux-image-\([0-9].*-cloud-amd64\)$/\1/p' "$work/packages" | sort -V >"$work/releases"
}

series_of() { grep -oE '^[0-9]+\.[0-9]+'; }

# fetch_kernel creates a folder with vmlinuz, and with the modules that destroy sockets. Since 6.19, these are in two
# packages. Debian can drop the modules of a series before it drops the kernel.
fetch_kernel() { # RELEASE FOLDER
	local new=$work/kernel files=$work/files name module
	mkdir -p "$new/modules" "$files"

	for name in linux-{image,binary,modules}-"$1"; do
		grep -qxF "$name" "$work/packages" || continue
		(cd "$files" && with_suites apt-get download -qq "$name" && dpkg -x "$name"_*.deb .)
	done

	cp "$(find "$files" -type f -name 'vmlinuz*' -print -quit)" "$new/vmlinuz"
	for name in inet_diag tcp_diag; do
		module=$(find "$files" -name "$name.ko*")
		[ -z "$module" ] || xz -dcf "$module" >"$new/modules/$name.ko"
	done

	rm -rf "$files"
	mv "$new" "$2"
}

# build_root prepares what all guests share. The proxy process cannot be confined on the kernel's first file system,
# so init makes it a mount of its own.
build_root() {
	mkdir -p "$root"/{bin,dev,etc,new,proc,run,sys,tmp}
	cp "$(command -v busybox)" "$root/bin/"
	printf 'root:x:0:0::/:\nnobody:x:65534:65534::/:\n' >"$root/etc/passwd"

	GOARCH=amd64 go test -c -vet=off -ldflags=-s -o "$root/bin/kernels.test" ./test/hosts/kernels
	if [ -n "$program" ]; then
		cp "$program" "$root/bin/curfew"
	else
		GOARCH=amd64 go build -ldflags=-s -o "$root/bin/" ./cmd/curfew
	fi

	cat >"$root/init" <<-'INIT'
		#!/bin/busybox sh
		if [ "$1" != moved ]; then
			busybox mount -o bind / /new && cd /new && busybox mount -o move . /
			exec busybox chroot . /init moved
		fi

		/bin/busybox --install -s /bin
		mount -t proc proc /proc
		mount -t sysfs sys /sys
		mount -t devtmpfs dev /dev
		mount -t cgroup2 cgroup /sys/fs/cgroup
		mount -t bpf bpf /sys/fs/bpf
		for module in $(ls /modules); do insmod "/modules/$module"; done
		ip link set lo up

		PATH=/bin CI=true CURFEW_TEST_GUEST=1 kernels.test -test.v
		reboot -f
	INIT
	chmod +x "$root/init"
	chmod -R a+rX "$root"
}

# run_guest prints the console of a guest.
run_guest() { # FOLDER
	rm -rf "$root/modules"
	cp -r "$1/modules" "$root/"
	(cd "$root" && find . | cpio -o -H newc --owner 0:0 --quiet) >"$work/initrd"

	# A test freezes a file system on this disk. The cloud kernels need no module for NVMe or ext4.
	rm -f "$work/disk"
	truncate -s 16M "$work/disk"
	PATH=$PATH:/usr/sbin mkfs.ext4 -q -m 0 "$work/disk" # BusyBox only makes ext2, where the agent can't reserve space

	timeout --foreground "$limit" qemu-system-x86_64 -accel tcg -cpu max -m 1024 -nodefaults -no-reboot \
		-display none -serial stdio -kernel "$1/vmlinuz" -initrd "$work/initrd" \
		-drive "file=$work/disk,format=raw,if=none,id=disk" -device nvme,drive=disk,serial=scratch \
		-append 'console=ttyS0 quiet panic=-1 cryptomgr.notests mitigations=off' </dev/null
}

test/kit/scripts/setup.sh kernels
list_kernels
mapfile -t offered < <(series_of <"$work/releases" | uniq)
[ ${#offered[@]} -gt 0 ] || { echo "kernels: found no cloud kernel in ${suites[*]}" >&2; exit 1; }
build_root

failed=()
for series in "${@:-${offered[@]}}"; do
	[ "$series" != newest ] || series=${offered[-1]}
	[[ " ${offered[*]} " == *" $series "* ]] ||
		{ echo "kernels: Debian has no series $series: choose from ${offered[*]}" >&2; exit 2; }
	release=$(grep "^${series/./\\.}[^0-9]" "$work/releases" | tail -n 1)

	kernel=$cache/kernel-$series/$release
	if [ ! -d "$kernel" ]; then
		rm -rf "${kernel%/*}"
		mkdir "${kernel%/*}"
		fetch_kernel "$release" "$kernel"
	fi

	began=$SECONDS
	if run_guest "$kernel" >"$work/console" && grep -aq '^PASS' "$work/console"; then
		echo "kernels: $release passed in $((SECONDS - began)) s"
		grep -ao 'NOT TESTED.*' "$work/console" | sed 's/^/  /' || true
	else
		cat "$work/console"
		failed+=("$series")
	fi
done
[ ${#failed[@]} = 0 ] || { echo "kernels: failed; repeat with: $0 ${failed[*]}" >&2; exit 1; }
