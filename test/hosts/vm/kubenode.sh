#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Makes a virtual machine a node of the cluster in kubecluster.sh. It runs at its boot, with its files in /opt.
#
#	kubenode.sh NODE HOST-ADDRESS
set -euo pipefail
[ "$0" = /opt/kubenode.sh ] || { echo "this runs only in the virtual machines of: make kubernetes" >&2; exit 2; }
modprobe -a virtio_net overlay nf_conntrack
ip address add "$2${1#node}/24" dev eth0
ip link set eth0 up
ip route add default via "$2"
sysctl -q net.ipv4.ip_forward=1
rm -f /etc/resolv.conf
echo "nameserver $2" >/etc/resolv.conf
mkdir -p /etc/cni/net.d
mkdir -m 777 /srv/volume{1..5} # the mode of common provisioners

cat >/etc/cni/net.d/ptp.conflist <<END
{"cniVersion": "1.0.0", "name": "ptp", "plugins": [{"type": "ptp",
  "ipam": {"type": "host-local", "subnet": "10.81.${1#node}.0/24", "routes": [{"dst": "0.0.0.0/0"}]}}]}
END
cat >/etc/containerd/config.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/sandbox:1"
cni.bin_dir = "/usr/lib/cni"
containerd.runtimes.runc = {runtime_type = "io.containerd.runc.v2", options = {SystemdCgroup = true}}
END
cat >/etc/kubelet.yaml <<END
kind: KubeletConfiguration
apiVersion: kubelet.config.k8s.io/v1beta1
clusterDomain: cluster.local
clusterDNS: [$2]
cgroupDriver: systemd
authorization: {mode: AlwaysAllow}
authentication: {webhook: {enabled: false}, anonymous: {enabled: true}}
# There is no registry, so images must stay.
imageGCHighThresholdPercent: 100
evictionHard: {nodefs.available: 1Mi}
# For a slow processor.
configMapAndSecretChangeDetectionStrategy: Get
localStorageCapacityIsolation: false
makeIPTablesUtilChains: false
runtimeRequestTimeout: 10m
END

systemctl set-environment GOGC=400
systemctl start containerd
systemd-run -q -u kubelet /opt/kubelet --kubeconfig=/opt/kubeconfig --config=/etc/kubelet.yaml --housekeeping-interval=50s
systemd-run -q -u kube-proxy /opt/kube-proxy --kubeconfig=/opt/kubeconfig --cluster-cidr=10.81.0.0/16 --iptables-sync-period=1h
