// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/bpf/procmark"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
)

func (a *app) newKeepCmd() *cobra.Command {
	var pids []int
	cmd := &cobra.Command{
		Use:   "keep {COMMAND [ARGUMENT...] | --pid PID}",
		Short: "Start or rescue a program, so that no kill will end it",
		Long: `Start a program that no kill will end. Use it for a daemon that you start by hand, in an
SSH login through a service with the setting "processes". It needs root. Services that
systemd starts do not need it. With --pid, rescue a process that already runs on this
host, with its descendants.

The audit trail gets the login's person and the program, without its arguments. So the
agent must be running. Outside such a login, this only runs the command.

The program still has your terminal, and gets SIGHUP when that closes. Put "setsid -f"
before a program that does not detach by itself. See docs/guides/ssh.md.

The exit code is that of the program, or 1 if it was not started or rescued.`,
		Example: `  sudo curfew keep nginx
  sudo curfew keep setsid -f /opt/backup/run --full
  sudo curfew keep --pid 2114`,
		Args: cobra.ArbitraryArgs,
		RunE: func(c *cobra.Command, args []string) error {
			switch {
			case (len(args) == 0) == (len(pids) == 0):
				return cli.Usage("name either a command, or processes with --pid 2114,2131")
			case os.Geteuid() != 0:
				return cli.Hint(errors.New("only root can keep a program, so that no kill will end it"), "run it with sudo")
			case len(pids) > 0:
				return a.rescue(c.Context(), pids)
			}
			return a.keep(c.Context(), args)
		},
	}
	cmd.Flags().IntSliceVar(&pids, "pid", nil, "rescue the process with this `PID`; separate several by commas")
	cmd.Flags().SetInterspersed(false) // later flags belong to the program
	return cmd
}

// keep returns only with an error.
func (a *app) keep(ctx context.Context, command []string) error {
	path, err := exec.LookPath(command[0])
	if err != nil {
		return cli.Hint(err, "name a program, and then its arguments; for a line of the shell, begin with: sh -c")
	}

	logins, err := procmark.Unmark()
	if err != nil {
		return err
	}
	for _, login := range logins {
		req := api.KeepRequest{Login: login, PID: os.Getpid(), Program: keptProgram(path, command[1:])}
		if err := a.LocalClient().Keep(ctx, req); err != nil {
			return fmt.Errorf("the program was not started, because the audit trail cannot record it: %w", err)
		}
	}

	return fmt.Errorf("start %s: %w", path, syscall.Exec(path, command, os.Environ()))
}

// keptProgram returns the name for the audit trail. After setsid or nohup, that has the program which they start.
func keptProgram(path string, args []string) string {
	name := filepath.Base(path)
	first := slices.IndexFunc(args, func(arg string) bool { return !strings.HasPrefix(arg, "-") })
	if (name != "setsid" && name != "nohup") || first < 0 {
		return path
	}
	return path + " " + keptProgram(args[first], args[first+1:])
}
