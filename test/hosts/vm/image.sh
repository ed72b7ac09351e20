# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
#
# Builds and keeps the disks of virtual machines. A script sets work to a temporary directory, and then reads this file.
: "${work:?}"
cache=${CURFEW_VM_CACHE:-${XDG_CACHE_HOME:-${HOME:-/root}/.cache}/curfew-vm}
mkdir -p "$cache"

# package prints the newest package with a cloud kernel of that version, or nothing.
package() {
	apt-cache search --names-only "^linux-image-${1//./\\.}\\.[0-9].*-cloud-amd64$" | cut -d' ' -f1 | sort -V | tail -n 1
}

# debian_mirror prints the address from which this machine gets Debian's packages.
debian_mirror() {
	# shellcheck disable=SC2016 # a variable of apt
	apt-get indextargets --format '$(SITE)' 'Created-By: Packages' 'Origin: Debian' | grep -v security | sed -n 1p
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
build_image() { # PACKAGE FOLDER SUITE INCLUDE
	local new=$work/image root=$work/root suite=$3 mirror modules
	mirror=$(debian_mirror)
	echo "vm: building an image with $1 (a few minutes, once)"
	mkdir -p "$new" "$root"
	unshare --mount debootstrap --variant=minbase \
		--include="systemd,systemd-sysv,udev,dbus,iproute2,openssh-server,procps,kmod,ca-certificates,$4" \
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

# use_image sets image to a folder of build_image, and builds it if necessary. The cache keeps one image for each NAME.
use_image() { # NAME PACKAGE SUITE INCLUDE
	image=$cache/$1.$({ declare -f build_image build_initrd && echo "$@"; } | sha256sum | cut -c1-12)
	[ ! -d "$image" ] || return 0
	rm -rf "${cache:?}/$1."*
	build_image "$2" "$image" "$3" "$4"
}
