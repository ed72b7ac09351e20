#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Checks that the Helm chart renders, and that it names bad values. "make kubernetes" installs it.
set -euo pipefail
cd "$(dirname "$0")/../../.."
PATH=/opt/curfew-test-helm/bin:$PATH
if ! command -v helm >/dev/null; then
	echo "chart: NOT TESTED: install Helm, or micromamba for setup.sh" >&2
	[ -z "${CI:-}" ]
	exit
fi
chart=(packaging/helm/curfew --kube-version 1.30.0 --set image=curfew:1)
gateway=gateway.enabled=true,gateway.config.url=https://curfew.test
connector='connector.enabled=true,connector.allow={db:5432}'
monitor=gateway.metrics.enabled=true,gateway.podMonitor.enabled=true,gateway.podMonitor.labels.release=prometheus

fail() { echo "chart: $*" >&2; exit 1; }
render() { helm template curfew "${chart[@]}" --set "$1"; }

makes() { # VALUES KINDS
	local kinds
	kinds=$(render "$1" | sed -n 's/^kind: //p' | sort -u | paste -sd ' ')
	[ "$kinds" = "$2" ] || fail "$1 makes: $kinds; want: $2"
}

refuses() { # VALUES TEXT
	local output
	! output=$(render "$1" 2>&1) || fail "$1 is accepted"
	[[ $output == *"$2"* ]] || fail "$1: the error lacks \"$2\": $output"
}

privileges() { sed -n '/securityContext:/,/seLinuxOptions:/{/^ *#/d;s/ #.*//;p}'; }

helm lint --strict --quiet "${chart[@]}" --set "$gateway,$connector,$monitor"
makes "$connector" "Deployment PodDisruptionBudget"
makes "$gateway" "ConfigMap PodDisruptionBudget Secret Service StatefulSet"
own=$gateway,$monitor,gateway.clusterSecret=own
makes "$own" "ConfigMap PodDisruptionBudget PodMonitor Service StatefulSet"
diff <(render "$own") <(render "$own") || fail "the same values give different manifests"
diff <(render "$gateway" | privileges) <(privileges <packaging/kubernetes/curfew.yaml) ||
	fail "the gateways' privileges are not those of the DaemonSet"
for port in "" 9443; do
	[[ $(render "$gateway${port:+:$port},gateway.nodeSelector=null,gateway.podAnnotations=null") == *"port: ${port:-443}"* ]] ||
		fail "the Service lacks the port of the url"
done

has() { # VALUES TEXT
	[[ $(render "$1") == *"$2"* ]] || fail "$1 makes no \"$2\""
}
checksum() { render "$1" | grep -o 'checksum/config[^}]*'; }
with_client_id() { # YAML
	helm template curfew "${chart[@]}" --set "$gateway" -f - 2>&1 <<<"gateway: {config: {providers: [{client_id: $1}]}}" || true
}

[ "$(checksum "$gateway,gateway.replicas=2")" = "$(checksum "$gateway,gateway.replicas=5")" ] ||
	fail "scaling restarts the gateways"
[ "$(checksum "$gateway")" != "$(checksum "$gateway:9443")" ] || fail "a new configuration restarts no gateway"
has "$gateway,enabled=true" "unhealthyPodEvictionPolicy: AlwaysAllow"
has "$gateway,gateway.serviceAccountName=curfew" "serviceAccountToken: {path: kube.token}"
[[ $(render "$gateway") != *serviceAccountToken* ]] || fail "gateways get a token that nobody has asked for"
has "$connector" "httpGet: {path: /readyz, port: 8080}"
has "$connector,connector.readyPort=0" minReadySeconds
[[ $(helm template curfew "${chart[@]}" --set "$gateway" -f "${chart[0]}/values-aws-nlb.yaml") == *'loadBalancerClass: "service'* ]] ||
	fail "the values for Amazon's NLB set no class"

for id in 123456789012345678 1234567890.1234567890 123456789012345678901234; do
	[[ $(with_client_id "$id") == *"put gateway.config.providers.0.client_id in quotes"* ]] || fail "$id is rounded"
	[[ $(with_client_id "'$id'") == *"client_id: \"$id\""* ]] || fail "$id in quotes is changed"
done
[[ $(with_client_id 123456789012345) == *"client_id: 123456789012345"$'\n'* ]] || fail "a short number is changed"

refuses gateway.enabled=false "nothing to install"
refuses "$gateway,image=" "set image"
refuses gateway.enabled=true "set gateway.config.url"
refuses "$gateway,gateway.replicas=1" replicas
refuses "$gateway,gateway.replcas=3" replcas
refuses "$gateway,gateway.config.name=one" "delete gateway.config.name"
refuses "$gateway,gateway.config.cluster.size=2" "delete gateway.config.cluster.size"
refuses "$gateway,gateway.podMonitor.enabled=true" "requires gateway.metrics.enabled"
refuses "$gateway,gateway.config.cluster.serve_removed=true" "delete gateway.config.cluster.serve_removed"
refuses "$gateway,gateway.service.type=ClusterIP,gateway.service.nodePort=30000" "requires type"
refuses "$gateway,gateway.service.type=NodePort,gateway.service.loadBalancerClass=a" "requires type"
refuses connector.enabled=true "set connector.allow"
refuses "$connector,connector.allow={db}" "not HOST:PORT"
