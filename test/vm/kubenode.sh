#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Makes a virtual machine a node of the cluster in kubecluster.sh. It runs in the guest, with its files in /mnt.
#
#	kubenode.sh NUMBER DNS-SERVER
set -euo pipefail
[ -f /mnt/kubelet ] || { echo "this runs only in the virtual machines of: make kubernetes" >&2; exit 2; }
modprobe -a br_netfilter overlay
sysctl -q net.ipv4.ip_forward=1
rm -f /etc/resolv.conf
echo "nameserver $2" >/etc/resolv.conf
mkdir -p /etc/cni/net.d
mkdir -m 777 /srv/volume{1,2} # the mode of common provisioners

cat >/etc/cni/net.d/ptp.conflist <<END
{"cniVersion": "1.0.0", "name": "ptp", "plugins": [{"type": "ptp",
  "ipam": {"type": "host-local", "subnet": "10.81.$1.0/24", "routes": [{"dst": "0.0.0.0/0"}]}}]}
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
END

systemd-run -q -u runtime -p Type=notify -p Delegate=yes -p LimitNOFILE=1048576 -p TimeoutStartSec=300 containerd
for archive in /mnt/*.tar; do
	ctr -n k8s.io images import --index-name "localhost/$(basename "$archive" .tar)" "$archive" >/dev/null
done
systemd-run -q -u kubelet /mnt/kubelet --kubeconfig=/mnt/kubeconfig --config=/etc/kubelet.yaml --housekeeping-interval=50s
systemd-run -q -u kube-proxy /mnt/kube-proxy --kubeconfig=/mnt/kubeconfig --cluster-cidr=10.81.0.0/16
