#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
#
# Runs after an installation or an upgrade. The first argument is "configure" from dpkg, and the number of installed versions from rpm.
set -e
config=/etc/curfew/curfew.yaml

case "$1" in
configure | [1-9]) ;;
*) exit 0 ;; # dpkg undoes a failed upgrade: the old version still runs
esac

if ! id curfew >/dev/null 2>&1; then
	useradd --system --user-group --no-create-home --home-dir /nonexistent --shell /usr/sbin/nologin --comment "Curfew proxy process" curfew
fi
# A firewall rule can name only a lasting user. systemd takes this one in place of a dynamic one, from the connector's
# next start on. The variable hides the dynamic user of a connector that runs, which has the same name.
if ! SYSTEMD_NSS_DYNAMIC_BYPASS=1 id curfew-connector >/dev/null 2>&1; then
	SYSTEMD_NSS_DYNAMIC_BYPASS=1 useradd --system --user-group --no-create-home --home-dir /nonexistent \
		--shell /usr/sbin/nologin --comment "Curfew connector" curfew-connector
fi
if [ ! -e "$config" ] && [ ! -e /etc/curfew/connector.yaml ]; then
	echo "curfew: to configure and start it, run: curfew setup"
fi
if [ -e /etc/curfew/connector.yaml ] && ! curfew config check /etc/curfew/connector.yaml >/dev/null; then
	echo "curfew: the new version rejects /etc/curfew/connector.yaml; fix it before the next restart or reboot" >&2
fi
[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload
if systemctl is-active --quiet curfew-connector; then # a restart could cut the ssh connection that runs this upgrade
	echo "curfew: the old connector is still running; to replace it, which closes its connections: systemctl restart curfew-connector"
fi
systemctl is-active --quiet curfew || exit 0

# An upgrade. A configuration that the new version refuses must not stop the service. A drop-in can give the agent
# another file, which a restart would load.
other=$(systemctl show --property ExecStart curfew | sed -n 's/.* --config[ =]\([^ ]*\).*/\1/p')
[ "$other" != "$config" ] || other=
for file in "$config" ${other:+"$other"}; do
	if ! curfew config check "$file"; then
		echo "curfew: the new version rejects $file, so the old version keeps running" >&2
		echo "curfew: fix the file before the next restart or reboot, then run: curfew upgrade" >&2
		exit 0
	fi
done
if [ -n "${CURFEW_SKIP_UPGRADE:-}" ]; then # for tools that must see the outcome, and decide about a restart
	echo "curfew: the old version keeps running because CURFEW_SKIP_UPGRADE is set; to continue, run: curfew upgrade"
	exit 0
fi
status=0
curfew upgrade || status=$?
case $status in
0) ;;
5) # the version that runs cannot hand its connections over
	echo "curfew: restarting the agent, which first waits for connections to close (limits.drain_timeout)"
	systemctl restart curfew || echo "curfew: the agent failed to start; see: journalctl -u curfew" >&2
	;;
*) echo "curfew: the package is installed but not in use yet; see the error above, then run: curfew upgrade" >&2 ;;
esac
