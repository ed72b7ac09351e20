#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Runs in the guest of "vm.sh --hardened". From the next boot on, it has settings of the CIS benchmarks, and SELinux with
# a confined administrator. The tests themselves stay unconfined.
set -euo pipefail
[ -n "${CURFEW_TEST_GUEST:-}" ] || { echo "harden.sh changes the whole system: run it only through vm.sh" >&2; exit 2; }

cat >/etc/sysctl.d/90-hardened.conf <<-END
	kernel.yama.ptrace_scope = 3
	kernel.kptr_restrict = 2
	kernel.dmesg_restrict = 1
	kernel.unprivileged_bpf_disabled = 1
	net.core.bpf_jit_harden = 2
	net.ipv4.conf.all.rp_filter = 1
	user.max_user_namespaces = 0
	vm.memfd_noexec = 2
END

cat >/etc/fstab <<-END
	tmpfs /tmp tmpfs noexec,nosuid,nodev 0 0
	tmpfs /dev/shm tmpfs noexec,nosuid,nodev 0 0
	/var /var none bind,noexec,nosuid,nodev 0 0
	/home /home none bind,noexec,nosuid,nodev 0 0
	proc /proc proc hidepid=2 0 0
END

# The account admin is root by its ID. sshd starts its commands in the domain sysadm_t.
useradd --non-unique --uid 0 --gid 0 --no-create-home --home-dir /root --password '*' admin
ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
cat /root/.ssh/id_ed25519.pub >>/root/.ssh/authorized_keys
echo 'admin:sysadm_u:s0-s0:c0.c1023' >>/etc/selinux/default/seusers

(umask 077 && dpkg -i /root/curfew_*.deb </dev/null)
restorecon -RFx /
