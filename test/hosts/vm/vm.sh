#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Boots Debian with systemd in QEMU, installs the package, and runs the tests of this folder in it. It needs no KVM.
#
#	vm.sh [--all | --bench | --hardened] KERNEL...
#
# KERNEL is 6.1 or 6.12: one of Debian's cloud kernels, from the suites that apt uses here.
#
# Without an option, the guest has one processor, and leaves out the slow tests of what SSH logins start. With --all, it
# has two, and runs all tests. LOGINS can then set the number of logins in the largest of them. Two processors need
# QEMU 8.1 or newer; if this machine's is older, the script unpacks Debian's backport into the cache.
# With --bench, it runs only the benchmarks. Its clock then counts instructions: one for each nanosecond.
# With --hardened, it runs only hardened_test.go, with the settings of harden.sh, and then with only cgroup v1.
#
# Images are built once and kept in ~/.cache/curfew-vm, or in $CURFEW_VM_CACHE. A guest works on a copy.
# CURFEW_VM_FILES can name an archive from files.sh. Then this script compiles nothing, and leaves dist/ alone.
set -euo pipefail
mode=short
emulator=(qemu-system-x86_64)
processors=(-accel tcg -smp 1)
case ${1:-} in
--all)
	mode=all
	processors=(-accel "tcg,thread=multi" -smp 2)
	shift
	;;
--bench)
	mode=bench
	processors+=(-icount shift=0)
	shift
	;;
--hardened)
	mode=hardened
	shift
	;;
esac
[ $# -gt 0 ] || { echo "usage: vm.sh [--all | --bench | --hardened] KERNEL..., such as 6.1" >&2; exit 2; }
cd "$(dirname "$0")/../../.."
boot_timeout=600 # seconds; 30 are enough on an idle machine
packages=podman,crun,containernetworking-plugins,netavark,aardvark-dns,iptables,uidmap,busybox-static
packages+=,sudo,tmux,libpam-systemd,dbus-user-session,sshfs,dropbear-bin,nftables
[ "$mode" != hardened ] || packages=selinux-policy-default,policycoreutils,selinux-utils,auditd,libpam-systemd
work=$(mktemp -d)
. test/hosts/vm/image.sh
. test/hosts/vm/suites.sh
qemu=
clean_up() {
	if [ $? != 0 ] && [ -n "$qemu" ]; then # a panic of the guest's kernel shows only here
		echo "vm: failed; the last words of QEMU and of the guest's console:" >&2
		tail -q -n 100 "$work/qemu" "$work/console" >&2 || true
	fi

	[ -z "$qemu" ] || { kill "$qemu" && wait "$qemu"; } 2>/dev/null || true
	rm -rf "$work"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

guest() {
	ssh -q -i "$image/key" -p "$port" -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o ConnectTimeout=60 \
		-o ServerAliveInterval=10 -o ServerAliveCountMax=6 root@127.0.0.1 "$@"
}

# use_qemu_for_two chooses a QEMU that can run two processors at once. Before 8.1, one processor can go on running code
# that the other has replaced. A kernel patches itself when a tracepoint gets a program, and then dies of "Oops: int3".
use_qemu_for_two() {
	local version deb backport=$cache/qemu-backport new=$work/qemu-backport
	version=$(qemu-system-x86_64 --version | grep -oE '[0-9]+\.[0-9]+' | sed -n 1p)
	dpkg --compare-versions "$version" lt 8.1 || return 0

	if [ ! -d "$backport" ]; then
		read_suites bookworm-backports
		(cd "$work/apt" && with_suites apt-get download -qq qemu-system-x86 qemu-system-data seabios)
		for deb in "$work"/apt/*.deb; do
			dpkg -x "$deb" "$new"
		done
		mv "$new" "$backport"
	fi

	emulator=("$backport/usr/bin/qemu-system-x86_64" -L "$backport/usr/share/qemu" -L "$backport/usr/share/seabios")
}

# boot starts QEMU on a free port. QEMU always ends with this script.
boot() { # [KERNEL_PARAMETER...]
	port=$(python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])')
	: >"$work/console" # deletes the output of an earlier boot
	setpriv --pdeathsig KILL "${emulator[@]}" "${processors[@]}" -cpu max -m 1024 -nodefaults -no-reboot -display none -serial "file:$work/console" \
		-uuid 00000000-0000-4000-8000-000000000001 \
		-kernel "$image/vmlinuz" -initrd "$image/initrd" -append "console=ttyS0 quiet panic=5 net.ifnames=0 mitigations=off $*" \
		-drive "file=$work/disk,format=raw,if=virtio,cache=unsafe" -drive "file=$files,format=raw,if=virtio,readonly=on" \
		-netdev "user,id=n,hostfwd=tcp:127.0.0.1:$port-:22" -device virtio-net-pci,netdev=n,romfile= </dev/null >"$work/qemu" 2>&1 &
	qemu=$!
}

# wait_for_boot waits until ssh works. It checks the console first, because QEMU accepts connections before the guest is up and then
# delays them.
wait_for_boot() {
	for ((end = SECONDS + boot_timeout; SECONDS < end; )); do
		kill -0 "$qemu" || return 1
		grep -aq 'guest login:' "$work/console" && guest true && return
		sleep 1
	done
	echo "vm: the guest did not boot within $boot_timeout s" >&2
	return 1
}

reboot_guest() { # [KERNEL_PARAMETER...]
	guest systemctl reboot || true # the connection ends first
	wait "$qemu" || true # QEMU ends instead of a reset (-no-reboot), because kernels hung after a reset under load
	boot "$@"
	wait_for_boot
}

vm_test() { # FLAG...
	guest CURFEW_TEST_GUEST=1 /root/vm.test -test.v -test.failfast "${@@Q}"
}

run_tests() {
	local slow='^TestProcesses' late='AfterReboot|Purge' left_out=()

	vm_test -test.skip "$slow|$late|^TestHardened"
	if [ "$mode" = all ]; then
		vm_test -test.run "$slow" -test.skip "$late" ${LOGINS:+-logins "$LOGINS"}
	else
		left_out=(-test.skip "$slow")
	fi
	guest /root/bpf.test -test.v -test.run IPsec

	reboot_guest
	vm_test -test.run "$late" "${left_out[@]}"
}

run_hardened_tests() {
	guest CURFEW_TEST_GUEST=1 bash -s <test/hosts/vm/harden.sh

	reboot_guest security=selinux enforcing=1 lockdown=integrity
	guest mount -o bind,ro /usr /usr # from fstab, systemd would make the whole root read-only
	vm_test -test.run '^TestHardened' -test.skip CgroupV1

	reboot_guest selinux=0 systemd.unified_cgroup_hierarchy=0 systemd.legacy_systemd_cgroup_controller=1 \
		SYSTEMD_CGROUP_ENABLE_LEGACY_FORCE=1
	vm_test -test.run '^TestHardened.*CgroupV1'
}

run_benchmarks() {
	guest 'dpkg -i /root/curfew_*.deb' >/dev/null
	vm_test -test.run '^$' -test.bench . -test.benchtime 1x
}

test_kernel() { # VERSION
	local name image port kind=linux-image parameters=()
	name=$(package "$1")
	[ -n "$name" ] || { apt-get update -qq && name=$(package "$1"); }
	if [ -z "$name" ]; then
		echo "vm: apt has no cloud kernel $1 on this machine (on Debian 12, 6.12 comes from bookworm-security or bookworm-backports): NOT TESTED" >&2
		[ -z "${CI:-}" ] # in CI a skipped test must fail
		return
	fi
	if [ "$mode" = hardened ]; then
		kind=hardened
		parameters=(security=selinux enforcing=0) # until the files have their labels
	fi
	use_image "$kind-$1" "$name" "$(. /etc/os-release && echo "$VERSION_CODENAME")" "$packages"
	cp --sparse=always "$image/disk" "$work/disk"
	boot "${parameters[@]}"
	wait_for_boot
	echo "vm: testing on kernel $(guest uname -r)"
	guest "tar -xf /dev/vdb -C / 2>/dev/null"
	case $mode in
	bench) run_benchmarks ;;
	hardened) run_hardened_tests ;;
	*) run_tests ;;
	esac
	kill "$qemu" && wait "$qemu" || true
	qemu=
	echo "vm: kernel $1 passed"
}

test/kit/scripts/setup.sh vm
[ "$mode" != all ] || use_qemu_for_two
files=${CURFEW_VM_FILES:-$work/files.tar}
[ -n "${CURFEW_VM_FILES:-}" ] || test/hosts/vm/files.sh "$files"
for kernel; do
	test_kernel "$kernel"
done
