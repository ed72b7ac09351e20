# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
#
# The hosts for ansible.sh, which has namespaces of its own and no route out. Most are containers with systemd,
# because Ansible would take hours in emulated machines. Only a host that tracks processes is a virtual machine, because
# the tracing programs see every process of their kernel.
: "${work:?}" "${image:?}" "${cgroup:?}"
host=10.80.0.1
declare -A addresses=([gw1]=10.80.0.11 [gw2]=10.80.0.12 [gw3]=10.80.0.13 [web1]=10.80.0.21)
declare -A machines=() # host -> process of systemd-nspawn or QEMU
ssh_options=(-F none -i "$image/key" -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o LogLevel=error)

fail() {
	echo "ansible: $*" >&2
	exit 1
}

wait_for() { # COMMAND...
	local deadline=$((SECONDS + ${patience:-120}))
	until "$@" >"$work/attempt" 2>&1; do
		((SECONDS < deadline)) || fail "waited in vain for: $*"$'\n'"$(cat "$work/attempt")"
		sleep 1
	done
}

on() { # HOST ARGUMENT...
	ssh -n "${ssh_options[@]}" -o ConnectTimeout=30 -l root "${addresses[$1]}" "${@:2}"
}

make_network() {
	local name
	ip link set lo up
	ip link add switch up type bridge
	ip address add "$host/24" dev switch

	echo '127.0.0.1 localhost' >"$work/hosts"
	for name in "${!addresses[@]}"; do
		echo "${addresses[$name]} $name.curfew.test" >>"$work/hosts"
	done
	mount --bind "$work/hosts" /etc/hosts
}

# prepare_mounts gives systemd-nspawn what it expects of a host with systemd, and reads the disk of a virtual machine.
prepare_mounts() {
	mount -t cgroup2 cgroup2 /sys/fs/cgroup
	mount -t tmpfs tmpfs /run
	mount --mkdir -o loop,ro "$image/disk" "$work/image"
}

# make_root writes the files of a new host. Ansible signs in as admin, and uses sudo.
make_root() { # HOST
	local root=$work/hosts.d/$1
	rm -rf "$root"
	mkdir -p "$root"
	tar -C "$work/image" --exclude ./usr/lib/modules -c . | tar -C "$root" -x

	echo "$1" >"$root/etc/hostname"
	echo "127.0.1.1 $1" | cat "$work/hosts" - >"$root/etc/hosts"
	tr -d - </proc/sys/kernel/random/uuid >"$root/etc/machine-id"
	printf '[Match]\nName=host0 eth0\n[Network]\nAddress=%s/24\n' "${addresses[$1]}" \
		>"$root/etc/systemd/network/10.network"

	chroot "$root" useradd --create-home --password '*' admin
	install -D -m 644 "$image/key.pub" "$root/home/admin/.ssh/authorized_keys"
	echo 'admin ALL=(ALL) NOPASSWD: ALL' >"$root/etc/sudoers.d/admin"
}

enter_cgroup() { # HOST
	mkdir -p "/sys/fs/cgroup/$cgroup/$1.$BASHPID"
	echo $BASHPID >"/sys/fs/cgroup/$cgroup/$1.$BASHPID/cgroup.procs"
}

boot() { # HOST
	enter_cgroup "$1"
	mount --mkdir -t bpf -o mode=700 bpf "/run/bpf.$1" # in a container, systemd does not do that

	exec systemd-nspawn --boot --directory "$work/hosts.d/$1" --machine "$1" --keep-unit --register no \
		--link-journal no --resolv-conf off --timezone off --console pipe --network-bridge switch \
		--bind "/run/bpf.$1:/sys/fs/bpf" --capability CAP_BPF,CAP_PERFMON \
		--system-call-filter 'bpf perf_event_open landlock_create_ruleset landlock_add_rule landlock_restrict_self'
}

# build_hosts starts new hosts, and returns when they answer. Port 9000 of their loopback leads to the provider.
build_hosts() { # HOST...
	local name
	for name; do
		make_root "$name"
		boot "$name" </dev/null >"$work/logs/$name-console.log" 2>&1 &
		machines[$name]=$!
	done

	for name; do
		wait_for on "$name" true
		on "$name" -f -N -R 9000:127.0.0.1:9000 >/dev/null 2>&1
	done
}

# build_guest starts a new host in QEMU, and returns when it responds.
build_guest() { # HOST
	make_root "$1"
	cp -a "$work/image/usr/lib/modules" "$work/hosts.d/$1/usr/lib/"
	truncate -s 2G "$work/$1.disk"
	mke2fs -q -F -t ext4 -d "$work/hosts.d/$1" "$work/$1.disk"
	start_guest "$1"
}

# start_guest boots the disk that build_guest created, and returns when the host responds.
start_guest() { # HOST
	ip tuntap add "vb-$1" mode tap
	ip link set "vb-$1" master switch up
	(
		enter_cgroup "$1"
		exec qemu-system-x86_64 -accel tcg -cpu max -m 1024 -nodefaults -no-reboot -display none -serial stdio \
			-kernel "$image/vmlinuz" -initrd "$image/initrd" \
			-append "console=ttyS0 quiet panic=5 net.ifnames=0 mitigations=off" \
			-drive "file=$work/$1.disk,format=raw,if=virtio,cache=unsafe" \
			-netdev "tap,id=n,ifname=vb-$1,script=no,downscript=no" -device virtio-net-pci,netdev=n,romfile=
	) </dev/null >>"$work/logs/$1-console.log" 2>&1 &
	machines[$1]=$!
	patience=600 wait_for on "$1" true
}

# destroy_hosts ends hosts as a power cut does: they tell nobody.
destroy_hosts() { # HOST...
	local name
	for name; do
		ip link delete "vb-$name"
		echo 1 >"/sys/fs/cgroup/$cgroup/$name.${machines[$name]}/cgroup.kill"
		wait "${machines[$name]}" 2>/dev/null || true
		wait_for grep -qx 'populated 0' "/sys/fs/cgroup/$cgroup/$name.${machines[$name]}/cgroup.events"
	done
	rm -f "$HOME"/.ansible/cp/* # Ansible's connections to the old hosts
	ip neighbour flush all
}
