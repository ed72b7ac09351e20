#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Runs the commands of docs/guides/kubernetes.md on a real cluster with up to three nodes, as root. It also runs exec in a
# pod through the gateways, as in kubectl.md. It needs neither KVM nor a registry. After a failure,
# the logs are in dist/kubernetes.
set -euo pipefail
cd "$(dirname "$0")/../../.."
repository=$PWD guide=$PWD/docs/guides/kubernetes.md tools=/opt/curfew-test-kubernetes/bin
kubectl_guide=$PWD/docs/guides/kubectl.md manifest_guide=$PWD/packaging/kubernetes/README.md
release=ecb2ddc3 # the one that this tree must upgrade

# build_images writes the image of the release as version 1.0, that of this tree as 1.1, and the image that holds the
# namespaces of a pod.
build_images() {
	local pod=(podman --root "$work/podman" --runroot "$work/podman-run" --storage-driver vfs)
	git clone -q --shared --no-checkout . "$work/release"
	git -C "$work/release" checkout -q "$release"
	VERSION=1.0.0 CLIENTS='' "$work/release/packaging/build.sh" --image amd64 >/dev/null
	cp "$work"/release/dist/*.oci.tar "$work/images/curfew:1.0"
	VERSION=1.1.0 CLIENTS='' FORMATS=deb packaging/build.sh --image amd64 >/dev/null
	cp dist/*.oci.tar "$work/images/curfew:1.1"

	cp dist/amd64/* "$(command -v busybox)" "$work/bin/"
	tar -C "$work" -c bin/busybox | "${pod[@]}" import -q -c 'CMD ["/bin/busybox", "sleep", "30d"]' - sandbox >/dev/null
	"${pod[@]}" save -q --format oci-archive -o "$work/sandbox.tar" sandbox
	mv "$work/sandbox.tar" "$work/images/sandbox:1"
}

# The script runs itself again in new namespaces. When that ends, the kernel ends all of its processes.
if [ "${1:-}" != --inside ]; then
	test/kit/scripts/setup.sh kubernetes
	[ -x "$tools/kubelet" ] || { echo "kubernetes: run this as root, with micromamba in PATH" >&2; exit 1; }
	work=$(mktemp -d)
	trap 'jobs -p | xargs -r kill -KILL; wait; rm -rf "$work"' EXIT
	trap 'exit 130' INT TERM
	chmod 711 "$work" # for PostgreSQL
	mkdir -m 700 "$work"/{images,logs,home}
	mkdir "$work/bin"
	. test/hosts/vm/image.sh
	kernel=$(package 6.12)
	use_image kubernetes "${kernel:?apt has no cloud kernel 6.12}" trixie containerd,runc,containernetworking-plugins,iptables
	build_images
	env -i work="$work" image="$image" HOME="$work/home" PATH="$work/bin:$tools:/opt/curfew-test-helm/bin:$PATH" \
		setpriv --pdeathsig KILL unshare --net --ipc --pid --mount-proc --kill-child test/hosts/vm/kubernetes.sh --inside &
	wait $!
	exit
fi
. test/hosts/vm/kubecluster.sh
export BROWSER="curfew-demo browser" PGUSER=postgres PGPASSWORD=secret

keep_logs() {
	local namespace pod
	set +e
	kubectl get pods -A -o wide
	kubectl describe pods -A >"$work/logs/pods.txt"
	kubectl get pods -A --no-headers | while read -r namespace pod _; do
		timeout 20 kubectl -n "$namespace" logs "$pod" >"$work/logs/$pod.log" 2>&1
	done
	cp -r "$work/logs" "$repository/dist/kubernetes"
	echo "kubernetes: FAILED; the logs are in dist/kubernetes" >&2
}

# The guide installs version 1.0. That is this tree, except in the test of an upgrade.
version=1.1

# fill_in replaces the examples that a reader replaces, too. Nobody is there to confirm a fingerprint, and the nodes
# are slow.
fill_in() {
	sed -E -e 's/registry\.example\.com/localhost/; s/curfew\.example\.com/curfew.test/; s/\b(dba|ops)\b/demo/
		s|https://login\.example\.com|http://127.0.0.1:9000|; s/(replicas|size): 3/\1: 2/; s/^curfew login .*/& --accept-new/
		/^helm/s/ --wait/& --timeout 14m/; s/curfew kill .*/& --wait 1m/' -e "s/curfew:1\.0/curfew:$version/"
}

# block prints the block of the guide that has a name after its language.
block() { # NAME
	sed -n "/^\`\`\`[a-z]* $1\$/,/^\`\`\`/{/^\`\`\`/!p}" "$guide" | fill_in | grep . || fail "the guide has no block $1"
}

play() { # NAME [SED-SCRIPT]
	local commands
	say "$1"
	commands=$(block "$1" | sed "${2:-}")
	timeout 900 bash -euxo pipefail -c "$commands"
	echo "$1" >>"$work/played"
}

expect() { [ "$2" = "$3" ] || fail "$1: got \"$2\", want \"$3\""; }
at() { kubectl -n curfew exec "$1" -- curfew "${@:2}"; }
fingerprint() { kubectl -n curfew logs "$1" | grep -o '"fingerprint":"[^"]*"' | tail -n 1; }
query() { curfew connect "$1" -- psql "host={host} port={port} sslmode=disable" -Atc "$2"; }
sleeping() { [ "$(psql -h "$host" -Atc "select count(*) from pg_stat_activity where wait_event = 'PgSleep'")" = "$1" ]; }
node_of() { kubectl -n curfew get pod "$1" -o 'jsonpath={.spec.nodeName}'; }
pod_on() { kubectl -n curfew get pods --field-selector "spec.nodeName=$1" -o name; }
balanced() { [ "$(ip route show "$balancer" | grep -c nexthop)" = 2 ]; }
containers() { kubectl -n curfew get pods "$@" -o 'jsonpath={.items[*].status.containerStatuses[*].containerID}'; }
connections_from_client() { [ "$(at curfew-gateway-0 connections --all-nodes | grep -c " $host:")" = "$1" ]; }
connectors_are() { kubectl -n connector wait --for "condition=Ready=$1" pods --all --timeout 0; }

authorities() { # POD VERSION NUMBER
	at "$1" nodes -o json | jq -e --arg version "$2" --argjson n "$3" '[.nodes[] | select(.state != "removed")] | debug |
		length == $n and all(.ready and .role == "authority" and .version == $version)'
}

# one_cluster waits until both gateways serve, and checks that clients know them as before.
one_cluster() { # VERSION
	local pod
	eventually authorities curfew-gateway-1 "$1" 2
	for pod in curfew-gateway-{0,1}; do
		known=${known:-$(fingerprint "$pod")}
		expect "the fingerprint of $pod" "$(fingerprint "$pod")" "$known"
	done
	eventually balanced
}

# start_servers starts the provider, and PostgreSQL behind the Service db.prod. It also adds volumes, which are empty
# on each new node.
start_servers() {
	local n bin as=(setpriv --reuid postgres --regid postgres --clear-groups env -C /)
	bin=$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -n 1)
	background provider curfew-demo serve --redirect-url https://curfew.test:8443/callback/sso
	install -d -o postgres "$work/db"
	install -o postgres <(echo "$PGPASSWORD") "$work/password"
	"${as[@]}" "$bin/initdb" --no-sync -A scram-sha-256 --pwfile "$work/password" "$work/db" >/dev/null
	echo 'host all all 10.0.0.0/8 scram-sha-256' >>"$work/db/pg_hba.conf"
	background postgres "${as[@]}" "$bin/postgres" -D "$work/db" -h "$host" -k ''
	kubectl create namespace prod
	kubectl -n prod create -f - <<-END
		---
		{apiVersion: v1, kind: Service, metadata: {name: db}, spec: {ports: [{port: 5432}]}}
		---
		{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: db, labels: {kubernetes.io/service-name: db}},
		 addressType: IPv4, ports: [{port: 5432}], endpoints: [{addresses: [$host]}]}
	END
	for n in {1..5}; do
		kubectl create -f - <<-END
			---
			{apiVersion: v1, kind: PersistentVolume, metadata: {name: volume$n},
			 spec: {capacity: {storage: 4Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /srv/volume$n}}}
		END
	done
}

test_install() {
	echo demo >client-secret
	block values >values.yaml
	play install
	one_cluster 1.1.0
	play login
	curl -fsS "http://${host}1:9464/metrics" | grep -c ^curfew_
	! helm -n curfew template curfew packaging/helm/curfew -f values.yaml -s templates/secret.yaml |
		kubectl replace -f - 2>refusal || fail "helm template has replaced the cluster's secret"
	grep immutable refusal
	play session
	psql "host=orders hostaddr=$balancer port=8443 sslmode=verify-ca sslrootcert=backup/ca.pem \
		sslcert=backup/cert.pem sslkey=backup/key.pem" -c 'select 1'
}

add_kubectl_service() {
	guide=$kubectl_guide block rights | kubectl apply -f -
	guide=$kubectl_guide block inside >>values.yaml
}

test_connector() {
	block service >>values.yaml
	add_kubectl_service # the same restart applies both
	play token
	one_cluster 1.1.0
	play connector
	[[ $(at curfew-gateway-0 connectors) =~ east\ +connected ]] || fail "the pods are ready, but not connected"
	eventually query db.east 'select 1'
	[[ $(query db.east 'select inet_client_addr()') == 10.81.* ]] || fail "the connection is not from a connector's pod"
}

# test_kill needs the statements to stop. An emulated node may take too long to confirm that, and then has to say so.
test_kill() {
	local service
	local -A clients=()
	for service in orders db.east; do
		query "$service" 'select pg_sleep(900)' >"$service.out" 2>&1 &
		clients[$service]=$!
	done
	eventually sleeping ${#clients[@]}
	eventually connections_from_client ${#clients[@]}
	play kill 's/$/ 2>verdict || grep "may still be running" verdict/'
	eventually sleeping 0
	for service in "${!clients[@]}"; do
		! wait "${clients[$service]}" || fail "$service: psql has succeeded"
		grep "laptop stolen" "$service.out"
		! query "$service" 'select 1' || fail "$service admits the killed session"
	done
	play login 's/ --accept-new//'
}

save_cluster_user() {
	curfew connect kube -- kubectl auth whoami -o 'jsonpath={..username}' >user.out
}

# test_exec runs a shell in a pod. A kill must end it at once, although the pod goes on.
test_exec() {
	local websocket status
	local -A clients=()
	at curfew-gateway-0 doctor | grep 'kubernetes kube.*is allowed to impersonate'
	curfew connect kube -- kubectl run shell --image localhost/sandbox:1
	eventually curfew connect kube -- kubectl wait --for condition=Ready pod/shell
	eventually save_cluster_user # an emulated node that starts a pod can stall its gateway
	expect "the user" "$(cat user.out)" curfew:sso:alice@example.com

	for websocket in true false; do
		KUBECTL_REMOTE_COMMAND_WEBSOCKETS=$websocket curfew connect kube -- \
			kubectl exec shell -- /bin/busybox sh -c '/bin/busybox hostname; /bin/busybox sleep 900' \
			>"exec-$websocket.out" 2>&1 &
		clients[$websocket]=$!
		eventually grep -x shell "exec-$websocket.out"
	done

	play kill 's/$/ | tee report/'
	grep 'pods and tokens created through kube' report
	for websocket in "${!clients[@]}"; do
		status=0
		wait "${clients[$websocket]}" || status=$?
		grep "laptop stolen" "exec-$websocket.out"
		expect "the status of exec after the kill" "$status" 4
	done
	kubectl exec shell -- /bin/busybox true
	kubectl delete pod shell --now
	play login 's/ --accept-new//'
}

session_works() {
	query orders 'select 1'
	eventually query db.east 'select 1'
}

# test_scale adds a gateway on a third node, and removes it again. The others must keep their containers.
test_scale() {
	local before
	before=$(containers curfew-gateway-{0,1})
	add_nodes node3
	sed -i 's/replicas: 2/replicas: 3/' values.yaml
	play scale
	eventually authorities curfew-gateway-2 1.1.0 3

	sed -i 's/replicas: 3/replicas: 2/' values.yaml
	play shrink 's/gateway-3/gateway-2/'
	one_cluster 1.1.0
	expect "the containers after scaling" "$(containers curfew-gateway-{0,1})" "$before"
	session_works
}

# test_replace loses the node of the first gateway, and its volume.
test_replace() {
	local lost status=0
	lost=$(node_of curfew-gateway-0)
	at curfew-gateway-0 lock --subject mallory --reason "has left" --wait 1m
	power_off "$lost"
	at curfew-gateway-1 kill --subject backup || status=$?
	expect "the status of a kill without $lost" "$status" 3
	play replace "s/node1/$lost/"
	eventually kubectl -n curfew wait --for 'jsonpath={.spec.nodeName}=node3' pod/curfew-gateway-0
	one_cluster 1.1.0
	at curfew-gateway-0 locks | grep mallory
	session_works
}

test_uninstall() { # [SED-SCRIPT]
	local node
	play uninstall "${1:-}"
	rm "$work/balanced"
	for node in $(kubectl get nodes -o 'jsonpath={.items[*].metadata.name}'); do
		expect "what is left on $node" "$(guest "$node" 'pgrep -a curfew; find /sys/fs/bpf -type f -path "*curfew*"')" ""
	done
}

# test_upgrade installs the release with its own chart, and upgrades both to this tree.
test_upgrade() {
	local version=1.0 old_chart="s|packaging/helm|$work/release/&|"
	known=
	rm -rf .config/curfew
	{ block values && block service; } >values.yaml
	play install "$old_chart"
	one_cluster 1.0.0
	play login
	play token '/^helm/d'
	play connector "$old_chart"
	at curfew-gateway-0 lock --subject mallory --reason "has left" --wait 1m

	sed -i 's/curfew:1.0/curfew:1.1/' values.yaml
	play upgrade
	kubectl -n connector exec deployment/curfew-connector -- curfew version | grep -F 1.1.0
	one_cluster 1.1.0
	at curfew-gateway-0 locks | grep mallory
	session_works

	helm -n curfew uninstall curfew --wait --timeout 14m
	eventually connectors_are false
}

# test_daemonset also has a node with Windows. The rollout would never end with a pod for it.
test_daemonset() {
	local lost pod
	lost=$(kubectl get nodes -o 'jsonpath={.items[0].metadata.name}')
	kubectl create -f - <<<'{"apiVersion": "v1", "kind": "Node",
		"metadata": {"name": "windows", "labels": {"kubernetes.io/os": "windows"}}}'
	fill_in <packaging/kubernetes/curfew.yaml | sed -E 's/#(metrics)/\1/' >curfew.yaml
	guide=$manifest_guide play daemonset
	pod=$(pod_on node3)
	eventually authorities "$pod" 1.1.0 2
	curl -fsS "http://${host}3:9464/metrics" | grep -c ^curfew_
	known=$(fingerprint "$(pod_on "$lost")")
	power_off "$lost"
	kubectl -n curfew delete "$pod"
	eventually kubectl -n curfew wait --for 'jsonpath={.status.phase}=Running' pods --field-selector spec.nodeName=node3
	pod=$(pod_on node3)
	eventually at "$pod" sessions
	guide=$manifest_guide play remove "s|POD|$pod|; s/node2/$lost/"
	eventually kubectl -n curfew wait --for condition=Ready "$pod"
	expect "the fingerprint" "$(fingerprint "$pod")" "$known"
}

trap keep_logs EXIT
say "the cluster"
start_network
start_control_plane
start_servers
make_disk
add_nodes node1 node2
cd "$HOME"
ln -s "$repository/packaging" .
test_install
test_connector
test_exec
test_kill
test_scale
test_replace
test_kill
test_uninstall
test_upgrade
test_uninstall '/helm -n curfew/d'
test_daemonset
expect "the blocks that were played" "$(sort -u "$work/played")" \
	"$(sed -n 's/^```sh //p' "$guide" "$manifest_guide" | sort)"
trap - EXIT
say passed
