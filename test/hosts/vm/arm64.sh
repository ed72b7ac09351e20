#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Boots Debian for arm64 in QEMU, installs the package, and plays a sign-in, a deadline and a kill under systemd,
# also of what SSH logins have started.
# Only a whole guest applies the filters of system calls; qemu-user does not. It needs no KVM, and has no network.
set -euo pipefail
cd "$(dirname "$0")/../../.."
tests='FirstKill|Serves|EndsTheStream|WhatLoginsStarted'
limit=1200 # seconds for the guest
work=$(mktemp -d)
root=$work/root
trap 'rm -rf "$work"' EXIT
trap 'exit 130' INT TERM

# for_arm64 runs a program of apt with this machine's sources, as if on an empty arm64 system.
for_arm64() {
	"$1" -o APT::Architecture=arm64 -o APT::Architectures=arm64 -o APT::Sandbox::User=root \
		-o "Dir::State=$work/apt" -o "Dir::State::status=$work/apt/status" -o "Dir::Cache=$work/apt" "${@:2}"
}

# unpack_system unpacks Debian's packages, and lists them as installed. Their scripts would take minutes in emulation.
unpack_system() {
	local deb dir
	mkdir -p "$work"/apt/{lists,archives}/partial "$root"/var/lib/dpkg/info
	: >"$work/apt/status"
	for_arm64 apt-get update -qq
	for_arm64 apt-get install -qqy --download-only --no-install-recommends \
		'?essential' usr-is-merged apt passwd systemd mount kmod busybox-static \
		openssh-server sudo tmux libpam-systemd dbus dbus-user-session
	for dir in bin sbin lib; do
		mkdir -p "$root/usr/$dir"
		ln -s "usr/$dir" "$root/$dir"
	done
	for deb in "$work"/apt/archives/*.deb; do
		unpack "$deb"
		printf '%s\nStatus: install ok installed\n\n' "$(dpkg-deb -f "$deb")" >>"$root/var/lib/dpkg/status"
		: >"$root/var/lib/dpkg/info/$(dpkg-deb -f "$deb" Package).list"
	done
	cp "$root/usr/share/base-passwd/passwd.master" "$root/etc/passwd"
	cp "$root/usr/share/base-passwd/group.master" "$root/etc/group"
	rm -f "$root/etc/apt/apt.conf.d/70debconf"
	: >"$root/etc/machine-id"
	echo guest >"$root/etc/hostname"
	echo '127.0.0.1 localhost guest' >"$root/etc/hosts"
}

# prepare_logins does what the scripts of the packages for sshd, PAM and D-Bus would do.
prepare_logins() {
	cp "$root/usr/share/openssh/sshd_config" "$root/etc/ssh/"
	ssh-keygen -q -t ecdsa -N '' -f "$root/etc/ssh/ssh_host_ecdsa_key"
	echo 'sshd:x:100:65534::/run/sshd:/usr/sbin/nologin' >>"$root/etc/passwd"
	echo 'messagebus:x:101:101::/nonexistent:/usr/sbin/nologin' >>"$root/etc/passwd"
	echo 'messagebus:x:101:' >>"$root/etc/group"
	cp "$root/usr/share/libc-bin/nsswitch.conf" "$root/etc/"

	for kind in auth account password; do
		echo "$kind required pam_unix.so" >"$root/etc/pam.d/common-$kind"
	done
	echo 'session required pam_unix.so' >"$root/etc/pam.d/common-session-noninteractive"
	printf 'session required pam_unix.so\nsession optional pam_systemd.so\n' >"$root/etc/pam.d/common-session"
}

unpack() { # PACKAGE
	dpkg-deb --fsys-tarfile "$1" | tar -x --keep-directory-symlink -C "$root"
}

unpack_kernel() {
	local name
	name=$(for_arm64 apt-cache depends linux-image-cloud-arm64 | awk '/Depends: linux-image/ { print $2 }')
	(cd "$work" && for_arm64 apt-get download -qq "$name")
	unpack "$work/$name"_*.deb
	mv "$root"/boot/vmlinuz-* "$work/vmlinuz"
	depmod -b "$root" "${name#linux-image-}"
}

# add_tests adds our package, the tests, and the unit that runs them.
add_tests() {
	CLIENTS='' packaging/build.sh arm64
	cp dist/*.deb "$root/root/"
	sed s/amd64/arm64/ docs/guides/first-kill.md >"$root/root/first-kill.md"
	CGO_ENABLED=0 GOARCH=arm64 "${GO:-go}" test -c -trimpath -ldflags=-s -o "$root/root/vm.test" ./test/hosts/vm
	cat >"$root/etc/systemd/system/tests.service" <<-UNIT
		[Unit]
		Wants=ssh.service dbus.service systemd-logind.service systemd-user-sessions.service
		After=ssh.service dbus.service systemd-logind.service systemd-user-sessions.service
		SuccessAction=poweroff-immediate
		FailureAction=poweroff-immediate
		[Service]
		Environment=CURFEW_TEST_GUEST=1 HOME=/root
		WorkingDirectory=/root
		ExecStart=/root/vm.test -test.v -test.failfast -test.run $tests
		ExecStopPost=journalctl --no-pager --priority=warning --lines=30
		StandardOutput=tty
	UNIT
}

# pack writes the whole system to the initrd. Services cannot be confined on the kernel's first file system, so init
# makes it a mount of its own.
pack() {
	rm -rf "$root"/usr/share/{doc,locale,man}/*
	mkdir "$root/new"
	cat >"$root/init" <<-'INIT'
		#!/bin/busybox sh
		busybox mount -o bind / /new && cd /new && busybox mount -o move . /
		exec busybox chroot . /lib/systemd/systemd
	INIT
	chmod +x "$root/init"
	(cd "$root" && find . | cpio -o -H newc --quiet) >"$work/initrd"
}

test/kit/scripts/setup.sh vm-arm64
unpack_system
prepare_logins
unpack_kernel
add_tests
pack
timeout --foreground "$limit" qemu-system-aarch64 -M virt -cpu cortex-a72 -m 1536 -nodefaults -no-reboot \
	-display none -serial stdio -kernel "$work/vmlinuz" -initrd "$work/initrd" \
	-append 'console=ttyAMA0 quiet panic=-1 cryptomgr.notests mitigations=off systemd.unit=tests.service' </dev/null |
	tee "$work/console"
grep -aq '^PASS' "$work/console" || { echo "vm: arm64 failed" >&2; exit 1; }
echo "vm: arm64 passed"
