#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Boots Debian with systemd in QEMU, installs the package, and runs the tests of this folder in it. It needs no KVM.
#
#	vm.sh KERNEL...     such as 6.1 or 6.12: Debian's cloud kernels, from the suites that apt uses on this machine
#
# Images are built once and kept in ~/.cache/curfew-vm, or in $CURFEW_VM_CACHE. A guest works on a copy.
set -euo pipefail
[ $# -gt 0 ] || { echo "usage: vm.sh KERNEL..., such as 6.1" >&2; exit 2; }
cd "$(dirname "$0")/../.."
cache=${CURFEW_VM_CACHE:-${XDG_CACHE_HOME:-${HOME:-/root}/.cache}/curfew-vm}
boot_timeout=600 # seconds; 30 are enough on an idle machine
mkdir -p "$cache"
work=$(mktemp -d)
qemu=
clean_up() {
	[ -z "$qemu" ] || { kill "$qemu" && wait "$qemu"; } 2>/dev/null || true
	rm -rf "$work"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

# package prints the newest package with a cloud kernel of that version, or nothing.
package() {
	apt-cache search --names-only "^linux-image-${1//./\\.}\\.[0-9].*-cloud-amd64$" | cut -d' ' -f1 | sort -V | tail -n 1
}

# build_initrd writes an initrd with busybox and the modules for the disk, in the order of loading.
build_initrd() { # MODULES FILE
	local root=$work/initrd module n=10
	mkdir -p "$root"/{bin,proc,sys,dev,root,modules}
	cp "$(command -v busybox)" "$root/bin/busybox"
	for name in virtio_ring virtio virtio_pci_modern_dev virtio_pci_legacy_dev virtio_pci virtio_blk; do
		module=$(find "$1" -name "$name.ko*" | head -n 1)
		[ -n "$module" ] || continue # built in
		n=$((n + 1))
		case $module in
		*.xz) xz -dc "$module" >"$root/modules/$n.ko" ;;
		*) cp "$module" "$root/modules/$n.ko" ;;
		esac
	done
	cat >"$root/init" <<-'INIT'
		#!/bin/busybox sh
		/bin/busybox --install -s /bin
		mount -t proc proc /proc; mount -t sysfs sys /sys; mount -t devtmpfs dev /dev
		for m in /modules/*; do insmod "$m"; done
		until [ -b /dev/vda ]; do sleep 0.1; done
		mount -t ext4 /dev/vda /root && mount --move /dev /root/dev && umount /proc /sys
		exec switch_root /root /sbin/init
	INIT
	chmod +x "$root/init"
	(cd "$root" && find . | cpio -o -H newc --quiet | gzip -1) >"$2"
	rm -rf "$root"
}

# build_image creates a folder with the kernel, its initrd, the root disk and the ssh key.
build_image() { # PACKAGE FOLDER
	local new=$work/image root=$work/root mirror suite modules
	mirror=$(apt-get indextargets --format '$(SITE)' 'Created-By: Packages' 'Origin: Debian' | grep -v security | head -n 1)
	suite=$(. /etc/os-release && echo "$VERSION_CODENAME")
	echo "vm: building an image with $1 (a few minutes, once)"
	mkdir -p "$new" "$root"
	debootstrap --variant=minbase --include=systemd,systemd-sysv,udev,dbus,iproute2,openssh-server,procps,kmod,ca-certificates,podman,crun,containernetworking-plugins \
		"$suite" "$root" "$mirror" >"$work/debootstrap.log" || { tail "$work/debootstrap.log" >&2; return 1; }
	(cd "$work" && apt-get download -qq "$1" && dpkg -x "$1"_*.deb kernel) 2>"$work/download.log" || { cat "$work/download.log" >&2; return 1; }
	modules=$(echo "$work"/kernel/lib/modules/*)
	mv "$work"/kernel/boot/vmlinuz-* "$new/vmlinuz"
	build_initrd "$modules" "$new/initrd"
	mkdir -p "$root/lib/modules" "$root/root/.ssh"
	mv "$modules" "$root/lib/modules/"
	depmod -b "$root" "$(basename "$modules")"
	ssh-keygen -q -t ed25519 -N '' -f "$new/key"
	cp "$new/key.pub" "$root/root/.ssh/authorized_keys"
	echo guest >"$root/etc/hostname"
	printf '127.0.0.1 localhost guest\n::1 localhost\n' >"$root/etc/hosts"
	: >"$root/etc/fstab"
	printf '[Match]\nName=e*\n[Network]\nDHCP=ipv4\n' >"$root/etc/systemd/network/10.network"
	chroot "$root" systemctl -q enable systemd-networkd
	chroot "$root" systemctl -q mask e2scrub_reap.service apt-daily.timer apt-daily-upgrade.timer systemd-networkd-wait-online.service
	rm -rf "$root"/var/cache/apt/*.bin "$root"/var/cache/apt/archives/*.deb "$root"/var/lib/apt/lists/* "$work/kernel"
	truncate -s 2G "$new/disk"
	mke2fs -q -F -t ext4 -d "$root" "$new/disk"
	rm -rf "$root"
	mv "$new" "$2"
}

# files writes the files for the guest to an archive, which is the guest's second disk.
files() { # ARCHIVE
	local root=$work/files
	mkdir -p "$root/root/newer"
	VERSION=999.0.0 CLIENTS='' packaging/build.sh amd64
	cp dist/*.deb "$root/root/newer/"
	CLIENTS='' packaging/build.sh --image amd64
	test/scripts/versions.sh
	cp dist/*.deb dist/*.oci.tar packaging/kubernetes/curfew.yaml docs/guides/first-kill.md "$root/root/"
	CGO_ENABLED=0 "${GO:-go}" test -c -ldflags=-s -o "$root/root/vm.test" ./test/vm
	CGO_ENABLED=0 "${GO:-go}" test -c -ldflags=-s -tags vm -o "$root/root/bpf.test" ./bpf
	tar -C "$root" -cf "$1" root
}

guest() {
	ssh -q -i "$image/key" -p "$port" -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o ConnectTimeout=60 \
		-o ServerAliveInterval=10 -o ServerAliveCountMax=6 root@127.0.0.1 "$@"
}

# boot starts QEMU on a free port. QEMU always ends with this script.
boot() {
	port=$(python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])')
	: >"$work/console" # deletes the output of an earlier boot
	setpriv --pdeathsig KILL qemu-system-x86_64 -accel tcg -cpu max -smp 1 -m 1024 -nodefaults -no-reboot -display none -serial "file:$work/console" \
		-kernel "$image/vmlinuz" -initrd "$image/initrd" -append "console=ttyS0 quiet panic=5 net.ifnames=0 mitigations=off" \
		-drive "file=$work/disk,format=raw,if=virtio,cache=unsafe" -drive "file=$work/files.tar,format=raw,if=virtio,readonly=on" \
		-netdev "user,id=n,hostfwd=tcp:127.0.0.1:$port-:22" -device virtio-net-pci,netdev=n,romfile= </dev/null >"$work/qemu" 2>&1 &
	qemu=$!
}

# wait_for_boot waits until ssh works. It checks the console first, because QEMU accepts connections before the guest is up and then
# delays them.
wait_for_boot() {
	for ((end = SECONDS + boot_timeout; SECONDS < end; )); do
		kill -0 "$qemu" || { cat "$work/qemu" >&2; return 1; }
		grep -aq 'guest login:' "$work/console" && guest true && return
		sleep 1
	done
	echo "vm: the guest did not boot within $boot_timeout s; its console:" >&2
	tail -n 30 "$work/console" >&2
	return 1
}

test_kernel() { # VERSION
	local name image port
	name=$(package "$1")
	[ -n "$name" ] || { apt-get update -qq && name=$(package "$1"); }
	if [ -z "$name" ]; then
		echo "vm: apt has no cloud kernel $1 on this machine (on Debian 12, 6.12 comes from bookworm-security or bookworm-backports): NOT TESTED" >&2
		[ -z "${CI:-}" ] # in CI a skipped test must fail
		return
	fi
	image=$cache/$name-$(declare -f build_image build_initrd | sha256sum | cut -c1-12)
	if [ ! -d "$image" ]; then
		rm -rf "$cache/linux-image-$1."* # images of older packages or of another build script
		build_image "$name" "$image"
	fi
	cp --sparse=always "$image/disk" "$work/disk"
	boot
	wait_for_boot
	echo "vm: testing on kernel $(guest uname -r)"
	guest "tar -xf /dev/vdb -C / 2>/dev/null; CURFEW_TEST_GUEST=1 /root/vm.test -test.v -test.failfast -test.skip 'AfterReboot|Purge'"
	guest /root/bpf.test -test.v -test.run IPsec
	guest systemctl reboot || true # the connection ends first
	wait "$qemu" || true # QEMU ends instead of a reset (-no-reboot), because kernels hung after a reset under load
	boot
	wait_for_boot
	guest CURFEW_TEST_GUEST=1 /root/vm.test -test.v -test.failfast -test.run "'AfterReboot|Purge'"
	kill "$qemu" && wait "$qemu" || true
	qemu=
	echo "vm: kernel $1 passed"
}

test/scripts/setup.sh vm
files "$work/files.tar"
for kernel; do
	test_kernel "$kernel"
done
