// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
)

// upUnit is the systemd unit of `curfew up` for the user.
const upUnit = "curfew-up.service"

// upEnvironment is a file beside the unit with the proxy variables, because systemd does not know those of the shell.
const upEnvironment = "curfew-up.env"

// upAtLogin installs and starts the unit. It replaces a `curfew up` that runs.
func (a *app) upAtLogin(ctx context.Context, host string, users upUsers) error {
	if runtime.GOOS == "windows" {
		return cli.Hint(errors.New("--at-login requires systemd"),
			"press Win+R, open shell:startup, and add a shortcut that runs: cmd /c curfew up")
	}
	if runtime.GOOS != "linux" {
		return cli.Hint(errors.New("--at-login requires systemd"), "add `curfew up` to the programs that your system starts at login")
	}
	agent, err := a.upAgent(ctx, host)
	if err != nil {
		return err
	}
	path, err := writeUpUnit(agent.Address, users.arguments(agent.Address))
	if err != nil {
		return err
	}
	unit := filepath.Base(path)
	if _, err := a.stopUp(ctx, agent.Address.String()); errors.Is(err, client.ErrUndelivered) {
		a.Warnf("%v", err)
	} else if err != nil {
		return err
	}
	for _, args := range [][]string{{"daemon-reload"}, {"enable", unit}, {"restart", unit}} {
		out, err := exec.CommandContext(ctx, "systemctl", append([]string{"--user"}, args...)...).CombinedOutput()
		if err != nil {
			return cli.Hint(fmt.Errorf("systemctl --user %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(out))),
				"run this on your desktop, as yourself; without systemd, run `curfew up` when you log in")
		}
	}
	if a.JSON() {
		return a.PrintJSON(struct {
			Unit string `json:"unit"`
		}{path})
	}
	_, err = fmt.Fprintf(a.Out, "wrote %s\ncurfew up is running and will start at each login; to see its log: "+
		"journalctl --user -u %s\n", path, unit)
	return err
}

// upUnitPath returns the path of an agent's unit. The first agent gets upUnit.
func upUnitPath(dir string, agent client.Address) string {
	first, own := filepath.Join(dir, upUnit), filepath.Join(dir, "curfew-up-"+agent.Label()+".service")
	if _, err := os.Stat(own); err == nil {
		return own
	}
	if unit, err := os.ReadFile(first); err == nil && !slices.Contains(strings.Fields(string(unit)), agent.String()) {
		return own
	}
	return first
}

// writeUpUnit writes the unit, and returns its path.
func writeUpUnit(agent client.Address, args []string) (path string, err error) {
	program, err := programPath("")
	if err != nil {
		return "", err
	}
	dir, err := os.UserConfigDir()
	if err != nil {
		return "", fmt.Errorf("find the configuration directory: %w", err)
	}
	dir = filepath.Join(dir, "systemd", "user")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", fmt.Errorf("create directory: %w", err)
	}
	path = upUnitPath(dir, agent)
	if err := writeUpEnvironment(filepath.Join(dir, upEnvironment)); err != nil {
		return "", err
	}
	quoted := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "%", "%%").Replace(program)
	unit := fmt.Sprintf(`[Unit]
Description=Local ports of services behind Curfew

[Service]
ExecStart="%s" %s
EnvironmentFile=-%%E/systemd/user/%s
Restart=on-failure
RestartSec=10

[Install]
WantedBy=default.target
`, quoted, strings.Join(args, " "), upEnvironment)
	if err := os.WriteFile(path, []byte(unit), 0o644); err != nil {
		return "", fmt.Errorf("write unit: %w", err)
	}
	return path, nil
}

// writeUpEnvironment writes the proxy variables of this process. Only the user can read them: they can have a password.
func writeUpEnvironment(path string) error {
	quote := strings.NewReplacer(`\`, `\\`, `"`, `\"`)
	var lines []byte
	for _, name := range []string{"HTTPS_PROXY", "https_proxy", "NO_PROXY", "no_proxy"} {
		lines = fmt.Appendf(lines, "%s=\"%s\"\n", name, quote.Replace(os.Getenv(name)))
	}
	if err := os.WriteFile(path, lines, 0o600); err != nil {
		return fmt.Errorf("write the unit's environment: %w", err)
	}
	return nil
}
