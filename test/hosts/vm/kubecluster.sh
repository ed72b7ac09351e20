# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
#
# A Kubernetes cluster for kubernetes.sh, which has namespaces of its own and no route out. The nodes are virtual
# machines. The control plane and the DNS server run beside them, because emulation is slow.
#
#	10.80.0.1    this host      10.81.N.0/24   pods of nodeN     10.83.0.1   the load balancer
#	10.80.0.1N   nodeN          10.82.0.0/24   Services
: "${work:?}" "${image:?}" "${tools:?}"
host=10.80.0.1 balancer=10.83.0.1
declare -A machines=() # node -> process of QEMU
export KUBECONFIG=$work/kubeconfig

say() { printf '== %s (after %d s)\n' "$*" "$SECONDS"; }
fail() { echo "kubernetes: $*" >&2; exit 1; }

background() { # LOG COMMAND...
	"${@:2}" </dev/null >>"$work/logs/$1.log" 2>&1 &
	disown
}

eventually() { # COMMAND...
	local deadline=$((SECONDS + 400))
	until "$@" >"$work/attempt.$BASHPID" 2>&1; do
		((SECONDS < deadline)) || fail "waited in vain for: $*"$'\n'"$(cat "$work"/attempt.*)"
		sleep 2
	done
	rm -f "$work"/attempt.*
}

guest() { # NODE ARGUMENT...
	ssh -q -F none -i "$image/key" -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o ConnectTimeout=120 \
		-l root "$host${1#node}" "${@:2}"
}

start_network() {
	local n
	ip link set lo up
	ip link add switch up type bridge
	ip address add "$host/24" dev switch
	sysctl -q net.ipv4.ip_forward=1 net.ipv4.fib_multipath_hash_policy=1
	for n in 1 2 3; do
		ip tuntap add "node$n" mode tap
		ip link set "node$n" up master switch
		ip route add "10.81.$n.0/24" via "$host$n"
	done
	printf '127.0.0.1 localhost\n%s curfew.test\n' "$balancer" >"$work/hosts"
	mount --bind "$work/hosts" /etc/hosts
}

# start_control_plane uses one key for everything, whose certificate is also that of the administrator.
start_control_plane() {
	local key=$work/kubernetes.key cert=$work/kubernetes.crt
	local controller=("--kubeconfig=$KUBECONFIG" --leader-elect=false --secure-port=0)
	openssl req -x509 -newkey rsa:2048 -noenc -subj /O=system:masters/CN=admin \
		-addext "subjectAltName=IP:$host,DNS:kubernetes.default.svc" -keyout "$key" -out "$cert" 2>/dev/null
	{
		kubectl config set-cluster vm --server "https://$host:6443" --certificate-authority "$cert" --embed-certs
		kubectl config set-credentials vm --client-certificate "$cert" --client-key "$key" --embed-certs
		kubectl config set-context vm --cluster vm --user vm
		kubectl config use-context vm
	} >/dev/null
	background etcd etcd "--data-dir=$work/etcd" --unsafe-no-fsync
	# The cache for watches needs a newer etcd than conda-forge has.
	background apiserver kube-apiserver --etcd-servers=http://127.0.0.1:2379 --watch-cache=false \
		--{tls-cert,client-ca,service-account-key}-file="$cert" --{tls-private,service-account-signing}-key-file="$key" \
		"--advertise-address=$host" "--service-account-issuer=https://$host" --service-cluster-ip-range=10.82.0.0/24 \
		--authorization-mode=RBAC --kubelet-preferred-address-types=InternalIP
	eventually kubectl get --raw /readyz
	background scheduler kube-scheduler "${controller[@]}"
	background controllers kube-controller-manager "${controller[@]}" --node-monitor-grace-period=5m
	cat >"$work/Corefile" <<-END
		. {
			kubernetes cluster.local {
				kubeconfig $KUBECONFIG vm
			}
			hosts /etc/hosts test
		}
	END
	background dns coredns -conf "$work/Corefile"
	background balancer balance
}

# balance does what a cloud does for a Service of the type LoadBalancer: it gives it an address, and routes that to the
# nodes that pass the health check. It looks for a new Service when the file $work/balanced is deleted.
balance() {
	local port n hops
	while sleep 2; do
		if [ ! -e "$work/balanced" ]; then
			port=$(kubectl -n curfew patch service curfew-gateway --subresource status -o 'jsonpath={.spec.healthCheckNodePort}' \
				-p "status: {loadBalancer: {ingress: [{ip: $balancer}]}}") || continue
			touch "$work/balanced"
		fi
		hops=()
		for n in 1 2 3; do
			! curl -fs -o /dev/null --connect-timeout 1 -m 10 "http://$host$n:$port/" || hops+=(nexthop via "$host$n")
		done
		[ ${#hops[@]} = 0 ] || ip route replace "$balancer" "${hops[@]}"
	done
}

# make_disk writes the disk of which each node gets a copy. The nodes' containerd unpacks the images of $work/images
# here, where it is not emulated.
make_disk() {
	local root=$work/root archive containerd
	cp --sparse=always "$image/disk" "$work/node.disk"
	mount --mkdir -o loop "$work/node.disk" "$root"
	cp "$tools"/{kubelet,kube-proxy} "$KUBECONFIG" test/hosts/vm/kubenode.sh "$root/opt/"
	printf '[Unit]\nWants=ssh.service dbus.service\n[Service]\nExecStart=/opt/kubenode.sh %%H %s\nStandardOutput=tty\n' \
		"$host" >"$root/etc/systemd/system/kubenode.service"
	# With only one network card, a node needs no udev.
	SYSTEMD_LOG_LEVEL=err chroot "$root" systemctl -q mask systemd-{udevd,udev-trigger,journal-catalog-update}.service \
		ldconfig.service systemd-udevd-{control,kernel}.socket timers.target dev-{hugepages,mqueue}.mount
	rm "$root"/usr/lib/systemd/system-generators/*
	echo 'UsePAM no' >"$root/etc/ssh/sshd_config.d/fast.conf"

	mount -t proc proc "$root/proc"
	printf 'version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri"]\n' >"$root/etc/containerd/config.toml"
	chroot "$root" containerd >"$work/logs/import.log" 2>&1 &
	containerd=$!
	eventually chroot "$root" ctr version
	for archive in "$work"/images/*; do
		chroot "$root" ctr -n k8s.io images import --index-name "localhost/${archive##*/}" - <"$archive"
	done
	kill "$containerd"
	wait "$containerd"
	umount -R "$root"
}

boot_node() { # NODE
	# These options and the old processor make the emulation faster.
	local fast="mitigations=off norandmaps init_on_alloc=0 audit=0 nowatchdog"
	local patient="systemd.default_timeout_start_sec=600 systemd.service_watchdogs=no"
	cp --sparse=always "$work/node.disk" "$work/$1.disk"
	background "$1" qemu-system-x86_64 -accel tcg -cpu Westmere -m 2048 -nodefaults -display none -serial stdio \
		-uuid "00000000-0000-4000-8000-00000000000${1#node}" -kernel "$image/vmlinuz" -initrd "$image/initrd" \
		-append "console=ttyS0 quiet $fast $patient systemd.hostname=$1 systemd.unit=kubenode.service" \
		-drive "file=$work/$1.disk,format=raw,if=virtio,cache=unsafe" -netdev "tap,id=n,ifname=$1,script=no,downscript=no" \
		-device "virtio-net-pci,netdev=n,mac=02:00:00:00:00:0${1#node},romfile="
	machines[$1]=$!
}

# add_nodes returns when the nodes are ready. Port 9000 of their loopback leads to the provider.
add_nodes() { # NODE...
	local node
	for node; do boot_node "$node"; done
	eventually kubectl wait --for condition=Ready node "$@"
	for node; do background "$node" guest "$node" -N -R 9000:127.0.0.1:9000; done
}

power_off() { kill -KILL "${machines[$1]}"; }
