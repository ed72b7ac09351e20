// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"fmt"
	"os"
)

const (
	unitName   = "curfew-addresses.service"
	unitPath   = "/etc/systemd/system/" + unitName
	dropInDir  = "/etc/systemd/system/nftables.service.d"
	dropInPath = dropInDir + "/curfew-addresses.conf"
)

// unitText runs nft and not curfew, which may be in a directory that its user can write.
const unitText = `# Written by curfew addresses --install.
[Unit]
Description=Redirects to the local ports of Curfew
After=nftables.service

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=%[1]s
%[2]s
[Install]
WantedBy=multi-user.target
`

// dropInText loads the table again whenever nftables.service has flushed all rules. With the minus, a failure does not
// affect the firewall.
const dropInText = `# Written by curfew addresses --install.
[Service]
ExecStartPost=-%[1]s
ExecReload=-%[1]s
ExecStopPost=-%[1]s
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
	if err := replaceFile(sys.path(unitPath), fmt.Sprintf(unitText, sys.rulesCommand(), loadRoutes)); err != nil {
		return err
	}

	if err := os.MkdirAll(sys.path(dropInDir), 0o755); err != nil {
		return err
	}
	if err := replaceFile(sys.path(dropInPath), fmt.Sprintf(dropInText, sys.rulesCommand())); err != nil {
		return err
	}

	return sys.run("", sys.find("systemctl"), "enable", unitName) // it also reads the drop-in
}

func (sys System) removeUnit() error {
	if err := os.RemoveAll(sys.path(dropInPath)); err != nil {
		return err
	}
	_ = os.Remove(sys.path(dropInDir)) // only an empty one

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
