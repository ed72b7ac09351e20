#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Runs the Ansible role with its example inventory on four hosts with systemd, as root. It builds a site, changes and
# upgrades it under open connections, and rebuilds hosts. Finally, it locks out users who left jobs on a connector's
# host. After a failure, the logs are in dist/ansible.
#
#	ansible.sh [--processes]     with the option, it only builds the nodes and runs that final part
set -euo pipefail
cd "$(dirname "$0")/../../.."
repository=$PWD

clean_up() {
	jobs -p | xargs -r kill -KILL
	wait

	# shellcheck disable=SC2016 # for the inner shell
	unshare --mount bash -c 'mount -t cgroup2 cgroup2 /sys/fs/cgroup && cd "/sys/fs/cgroup/${1:?}" 2>/dev/null || exit 0
		echo 1 >cgroup.kill
		until grep -qx "populated 0" cgroup.events; do sleep 0.1; done
		find "$PWD" -depth -type d -delete' bash "$cgroup"
	rm -rf "$work"
}

# The script runs itself again in new namespaces. When that ends, the kernel ends all of its processes.
if [ "${1:-}" != --inside ]; then
	[[ $# = 0 || $* = --processes ]] || { echo "usage: ansible.sh [--processes]" >&2; exit 2; }
	test/kit/scripts/setup.sh ansible
	work=$(mktemp -d)
	cgroup=curfew-ansible.$$
	trap clean_up EXIT
	trap 'exit 130' INT TERM
	mkdir "$work"/{logs,home}

	. test/hosts/vm/image.sh
	kernel=$(package 6.1)
	use_image ansible "${kernel:?apt has no cloud kernel 6.1}" bookworm python3,python3-apt,sudo,tmux,libpam-systemd
	for version in 1.0.0 1.1.0; do
		VERSION=$version CLIENTS='' FORMATS=deb packaging/build.sh amd64 >/dev/null
		cp dist/*.deb "$work/$version.deb"
	done
	cp -r dist/amd64 "$work/bin"

	env -i work="$work" image="$image" cgroup="$cgroup" HOME="$work/home" LANG=C.UTF-8 PATH="$work/bin:$PATH" \
		setpriv --pdeathsig KILL unshare --net --ipc --pid --mount-proc --kill-child \
		test/hosts/vm/ansible.sh --inside "$@" &
	wait $!
	exit
fi
. test/hosts/vm/ansiblehosts.sh
export ANSIBLE_SSH_COMMON_ARGS=${ssh_options[*]} ANSIBLE_REMOTE_USER=admin ANSIBLE_TIMEOUT=60
site=$work/site log=$work/logs/last-run.log

step() { printf '== %s (after %d s)\n' "$*" "$SECONDS"; }
expect() { [ "$2" = "$3" ] || fail "$1: got \"$2\", want \"$3\""; }
edit() { sed -i -E "$1" "$site/inventory.yml"; }
nodes() { on "$1" curfew nodes -o json | jq -c "[.nodes[] | select(.state != \"removed\")] | $2"; }
agent() { on "$1" curfew status -o json | jq -r ".local_agent | $2"; }
checksum() { on "$1" sha256sum /etc/curfew/curfew.yaml; }

save_logs() {
	local name
	tail -n 40 "$log" >&2
	for name in "${!machines[@]}"; do
		on "$name" journalctl -u 'curfew*' --no-pager >"$work/logs/$name.log" || true
	done
	cp -rT "$work/logs" "$repository/dist/ansible"
	echo "ansible: FAILED; the logs are in dist/ansible" >&2
}

# playbook runs the playbook with much output, which must have no token and no secret.
playbook() { # ARGUMENT...
	local status=0
	(cd "$site" && ansible-playbook site.yml -vvv --diff "$@") </dev/null >"$log" 2>&1 || status=$?
	! grep -E 'curfew-(join|connector)-1\.|not-for-logs' "$log" || fail "the output has a secret"
	return $status
}

refused() { # TEXT ARGUMENT...
	! playbook "${@:2}" || fail "the playbook has passed, but must fail with: $1"
	grep -A 12 '^fatal' "$log" | grep -F -- "$1" >/dev/null || fail "the failure does not say: $1"
}

changes_nothing() { # ARGUMENT...
	playbook "$@"
	expect "hosts without a change" "$(grep -cE ' changed=0 +unreachable=0 +failed=0' "$log")" 4
}

one_cluster() {
	expect "the members" "$(nodes gw3 'map(select(.ready).name) | sort')" '["gw1","gw2","gw3"]'
	expect "nodes and authorities" "$(nodes gw3 '[length, (map(select(.role == "authority")) | length)]')" '[3,2]'
	grep -qi 'drill.*passed' "$log" || fail "the output has no drill"
}

# copy_example replaces what a reader replaces, too. The servers are a clock on this host.
copy_example() {
	cp -r packaging/ansible "$site"
	cp "$work/1.0.0.deb" "$site/curfew.deb"
	echo demo >"$site/client-secret"

	edit "s/10\.0\.0\.5:5432|127\.0\.0\.1:22/$host:9001/; s/10\.0\.[01]\./10.80.0./; s/protocol: .*/protocol: tcp/"
	edit 's|https://login\.example\.com|http://127.0.0.1:9000|; s/example\.com/curfew.test/; s/"(dba|ops)"/"demo"/'
	echo '{"secret": "not-for-logs", "valid": true}' >"$site/keys.json"
	edit "s/^      client-secret: .*/&\n      keys.json: \"{{ lookup('file', 'keys.json') | string }}\"/"
}

declare -A streams=() # service -> process
open_streams() {
	local service
	BROWSER="curfew-demo browser" curfew login gw1.curfew.test:8443 --accept-new >/dev/null
	for service in db ssh.web1; do
		: >"$work/logs/$service.log"
		curfew connect --stdio "$service" < <(sleep 1d) >>"$work/logs/$service.log" 2>&1 &
		streams[$service]=$!
	done
	streams_flow
}

has_more_lines() { [ "$(wc -l <"$1")" -gt "$2" ]; }

streams_flow() {
	local service
	for service in "${!streams[@]}"; do
		kill -0 "${streams[$service]}" || fail "$service was cut: $(tail -n 2 "$work/logs/$service.log")"
		wait_for has_more_lines "$work/logs/$service.log" "$(wc -l <"$work/logs/$service.log")"
		kill -0 "${streams[$service]}"
	done
}

# start_during_the_run starts a unit with its old files, after the role has seen that it does not run.
start_during_the_run() { # HOST UNIT TASK
	: >"$log"
	(wait_for grep -q "TASK .*$3" "$log" && on "$1" systemctl start "$2") &
}

test_building() {
	step "no cluster is founded while a member does not answer"
	build_hosts gw1 gw2 web1
	refused "are unreachable: gw3"
	refused "These may have one: gw3" --limit gw1

	step "the role builds three members and a connector"
	build_hosts gw3
	playbook
	one_cluster
	expect "a further file" "$(on gw2 cat /etc/curfew/keys.json)" "$(cat "$site/keys.json")"

	step "a second run changes nothing"
	changes_nothing
	changes_nothing --check
}

test_changes() {
	local before
	open_streams

	step "a mistake on the last host replaces no file"
	before=$(checksum gw1)
	edit "s/allow: '\"demo\" in identity.groups'/allow: '\"demo\" in identity.groups || \"sre\" in identity.groups'/"
	edit "s/idle_timeout: 1h/idle_timeout: \"{{ 'soon' if inventory_hostname == 'gw3' else '1h' }}\"/"
	refused "sessions.idle_timeout"
	expect "the file of gw1" "$(checksum gw1)" "$before"
	edit "s/'soon'/'1h'/"

	step "a rule goes in by a reload, also where the agent starts during the run"
	on gw3 systemctl stop curfew
	start_during_the_run gw3 curfew "Record whether the agent is running"
	playbook
	on gw3 curfew reload --dry-run -o json | jq -e '.changed | length == 0' >/dev/null || fail "gw3 has the old rule"
	expect "old processes" "$(agent gw1 '.old_processes | length')" 0
	on gw2 curfew sessions create --subject bob --group sre --out /root/bob >/dev/null
	on gw2 curfew explain db --subject bob >/dev/null

	step "a listener goes in by an upgrade"
	edit 's/^      cluster:/      listen: [0.0.0.0:8443, 0.0.0.0:443]\n&/'
	playbook
	expect "listeners on port 443" "$(agent gw3 '.listen | map(select(endswith(":443"))) | length')" 1

	step "a new package goes in by an upgrade"
	cp "$work/1.1.0.deb" "$site/curfew.deb"
	playbook
	grep -q 'because CURFEW_SKIP_UPGRADE is set' "$log" || fail "the package's script was not turned off"
	grep -q 'The connector runs the old version' "$log" || fail "the output does not mention the old connector"
	expect "the versions" "$(nodes gw1 'map(.version) | unique')" '["1.1.0"]'
	changes_nothing
	streams_flow
}

test_cuts() {
	local before service status

	step "a change that needs a restart fails on the first node, also in a second run"
	before=$(checksum gw2)
	edit 's|^      cluster:|      audit: {dir: /var/lib/curfew/trail}\n&|'
	refused "needs a restart for: audit.dir"
	refused "needs a restart for: audit.dir"
	expect "the file of gw2" "$(checksum gw2)" "$before"

	step "a connector's change is a cut"
	edit 's/^      allow: \[/      processes: never\n&127.0.0.1:5432, /'
	edit 's/^    curfew_connector:/    curfew_connector_labels: {env: prod}\n&/'
	refused "The connector needs a restart for: allow, processes, labels"
	streams_flow

	step "a kill ends both connections"
	on gw3 curfew kill --subject alice --reason offboarding
	for service in "${!streams[@]}"; do
		status=0
		wait "${streams[$service]}" || status=$?
		expect "the exit code of $service" "$status" 4
	done

	step "the variable allows cuts"
	playbook -e curfew_allow_cuts=true
	on gw3 test -d /var/lib/curfew/trail
	on web1 grep -qx "'processes: never'" /run/credentials/curfew-connector.service/connector.yaml
	expect "the connector" "$(on gw1 curfew connectors -o json | jq -c 'map(.labels.env)')" '["prod"]'
	changes_nothing -e curfew_allow_cuts=true
}

test_late_connector() {
	step "a connector that starts during the run does not pass with its old file"
	edit 's/^      allow: \[/&127.0.0.1:6379, /'
	on web1 systemctl stop curfew-connector
	start_during_the_run web1 curfew-connector "Start and enable the agent"
	refused "The connector needs a restart for: allow"
}

test_rebuilding() {
	step "rebuilt hosts join again, also the founder under --limit"
	on gw2 curfew lock --subject mallory --reason offboarding >/dev/null || [ $? = 7 ] # she never signed in
	destroy_hosts gw1 web1
	refused "The changes are in place, but the drill failed" --limit gw2
	build_hosts gw1 web1
	playbook --limit gw1,web1
	one_cluster
	grep -A 200 "TASK .*Remove this connector's old key" "$log" | grep 'Connector web1 was removed' >/dev/null ||
		fail "the connector's old key was not removed"
	on gw1 curfew locks | grep mallory >/dev/null || fail "the rebuilt host lacks the lock"
	expect "problems of the cluster" "$(agent gw2 '[.problems[]? | select(.about == "cluster").text] | join("; ")')" ""
	changes_nothing

	step "a removed member is not let in again"
	on gw2 curfew cluster remove gw3 >/dev/null
	refused "removed these nodes from the cluster: gw3"
}

test_pilot() {
	local fingerprint
	step "a pilot becomes the founder, and keeps its fingerprint"
	destroy_hosts gw1 gw2 gw3
	build_hosts gw1 gw2 gw3
	ssh "${ssh_options[@]}" "root@${addresses[gw2]}" 'cat >curfew.deb' <"$work/1.0.0.deb"
	on gw2 "dpkg -i curfew.deb && echo demo >secret && curfew setup --url https://gw2.curfew.test:8443 \
		--issuer http://127.0.0.1:9000 --client-id curfew --client-secret-file secret \
		--service name=db,upstream=$host:9001 --allow true" >/dev/null
	fingerprint=$(agent gw2 .fingerprint)

	edit '/audit:/d'
	refused "needs a restart for: cluster" --limit curfew_members
	playbook --limit curfew_members -e curfew_allow_cuts=true
	one_cluster
	expect "the fingerprint" "$(agent gw1 .fingerprint)" "$fingerprint"
}

# use_real_sshd restores the example's SSH service and its connector, which copy_example pointed at the clock.
use_real_sshd() {
	edit "/- name: ssh /,/allow:/ { s/protocol: tcp/protocol: ssh/; s/$host:9001/127.0.0.1:22/ }"
	edit '/processes: never/d; s/^      allow: \[.*/      allow: [127.0.0.1:22]/'
}

# start_job logs in to web1 through a node, leaves a job in tmux, and prints the job's PID.
start_job() { # USER PROXY_COMMAND
	on web1 "useradd --create-home --password '*' $1 && install -D -m 644 -t /home/$1/.ssh .ssh/authorized_keys"
	ssh -n "${ssh_options[@]}" -o "ProxyCommand=$2" "$1@web1" "tmux new-session -d -P -F '#{pane_pid}' 'exec sleep 1d'"
}

# start_colleagues_job is start_job with a session from gw2, because alice is the provider's only user.
start_colleagues_job() { # USER
	mkdir "$work/$1"
	on gw2 curfew sessions create --subject "$1" --group demo --out - | tar -x -C "$work/$1"
	start_job "$1" "openssl s_client -quiet -verify_quiet -connect gw2.curfew.test:8443 -servername ssh.web1 \
		-alpn curfew -cert $work/$1/cert.pem -key $work/$1/key.pem -CAfile $work/$1/ca.pem"
}

job_state() { on web1 "if grep -qs '^State:.[RSD]' /proc/$1/status; then echo running; else echo gone; fi"; }

# verdict runs a command on gw3, which carries no logins, and checks its exit code and output.
verdict() { # CODE PATTERN ARGUMENT...
	local status=0 output
	output=$(on gw3 curfew "${@:3}" 2>&1) || status=$?
	[[ $status = "$1" && $output =~ $2 ]] ||
		fail "curfew ${*:3}: got exit code $status, want $1 and \"$2\" in:"$'\n'"$output"
	echo "$output"
}

is_connected() { on gw3 curfew connectors -o json | jq -e '.[0].nodes | length == 3'; }

test_processes() {
	local alices bobs carols

	step "the role sets up process tracking on a host that serves its own sshd"
	[ -z "${machines[web1]:-}" ] || destroy_hosts web1
	build_guest web1
	use_real_sshd
	playbook
	expect "the privileged unit" "$(on web1 systemctl is-active curfew-connector-processes)" active
	wait_for is_connected

	step "a lock kills the user's tmux job and spares a colleague's"
	BROWSER="curfew-demo browser" curfew login gw1.curfew.test:8443 --forget --accept-new >/dev/null
	alices=$(start_job alice "curfew connect --stdio ssh.web1")
	bobs=$(start_colleagues_job bob)
	expect "alice's job before the lock" "$(job_state "$alices")" running
	verdict 0 'Access terminated for alice.* processes' lock --subject alice --reason offboarding
	expect "alice's job" "$(job_state "$alices")" gone
	expect "bob's job" "$(job_state "$bobs")" running

	step "a kill names a host that lost power, until the host is back"
	on web1 sync
	destroy_hosts web1
	verdict 3 web1 kill --subject bob
	start_guest web1
	wait_for is_connected
	verdict 0 '' kill --subject bob

	step "the host tracks logins again after the reboot"
	carols=$(start_colleagues_job carol)
	verdict 0 'Access terminated for carol.* processes' lock --subject carol --reason offboarding
	expect "carol's job" "$(job_state "$carols")" gone
}

trap '[ $? = 0 ] || save_logs' EXIT
prepare_mounts
make_network
curfew-demo serve --service "$host:9001" --redirect-url https://gw1.curfew.test:8443/callback/sso \
	>"$work/logs/provider.log" 2>&1 &
copy_example

if [ "${2:-}" = --processes ]; then
	build_hosts gw1 gw2 gw3
else
	test_building
	test_changes
	test_cuts
	test_late_connector
	test_rebuilding
	test_pilot
fi
test_processes
step "passed"
