// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"fmt"
	"os"
)

const (
	unitName = "curfew-addresses.service"
	unitPath = "/etc/systemd/system/" + unitName
)

// unitText runs nft and not curfew, which may be in a directory that its user can write. The usual nftables.conf
// flushes all rules, so the unit follows each start and reload of that service.
const unitText = `# Written by curfew addresses --install.
[Unit]
Description=Redirects to the local ports of Curfew
After=nftables.service
PartOf=nftables.service
ReloadPropagatedFrom=nftables.service

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=%[1]s -f %[2]s
ExecReload=%[1]s -f %[2]s
%[3]s
[Install]
WantedBy=multi-user.target nftables.service
`

// installUnit makes systemd load the rules at boot. Without systemd, it does nothing: see BootCommand.
func (sys System) installUnit() error {
	if !sys.hasSystemd() {
		return nil
	}

	var loadRoutes string
	if command := sys.routesCommand(); command != "" {
		loadRoutes = "ExecStart=-" + command + "\n" // the minus allows rules that exist already
	}

	unit := fmt.Sprintf(unitText, sys.find("nft"), rulesPath, loadRoutes)
	if err := replaceFile(sys.path(unitPath), unit); err != nil {
		return err
	}
	return sys.run("", sys.find("systemctl"), "enable", "--now", unitName)
}

func (sys System) removeUnit() error {
	if !sys.has(unitPath) {
		return nil
	}
	if !sys.hasSystemd() {
		return os.Remove(sys.path(unitPath))
	}

	if err := sys.run("", sys.find("systemctl"), "disable", "--now", unitName); err != nil {
		return err
	}
	if err := os.Remove(sys.path(unitPath)); err != nil {
		return err
	}
	return sys.run("", sys.find("systemctl"), "daemon-reload")
}
