// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"context"
	"errors"
	"fmt"
	"log/syslog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/kill/hostlogins"
	"github.com/curfew-proxy/curfew/bpf/procmark"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
)

func (a *app) newKeepCmd() *cobra.Command {
	var pids []int
	cmd := &cobra.Command{
		Use:   "keep {COMMAND [ARGUMENT...] | --pid PID}",
		Short: "Start or rescue a program so that kills don't affect it",
		Long: `Start a program that kills won't affect. Use this for a daemon that you start
manually from an SSH login through a service with "processes" set. It requires
root, and isn't needed for services that systemd starts. With --pid, rescue a
process that's already running on this host, along with its descendants.

The audit log records the login's user and the program, without its arguments,
so the agent must be running. On a connector's host, the record goes to syslog
instead. Outside such a login, this just runs the command.

The program stays attached to your terminal, and receives SIGHUP when the
terminal closes. Put "setsid -f" before a program that doesn't detach on its
own. See docs/reference/protocols.md#keeping-a-daemon.

The exit code is the program's, or 1 if it wasn't started or rescued.`,
		Example: `  sudo curfew keep nginx
  sudo curfew keep setsid -f /opt/backup/run --full
  sudo curfew keep --pid 2114`,
		Args: cobra.ArbitraryArgs,
		RunE: func(c *cobra.Command, args []string) error {
			switch {
			case (len(args) == 0) == (len(pids) == 0):
				return cli.Usage("specify either a command or a list of processes, such as --pid 2114,2131")
			case os.Geteuid() != 0:
				return cli.Hint(errors.New("only root can protect a program from kills"), "run it with sudo")
			case len(pids) > 0:
				return a.rescue(c.Context(), pids)
			}
			return a.keep(c.Context(), args)
		},
	}
	cmd.Flags().IntSliceVar(&pids, "pid", nil, "rescue the process with this `PID`; separate multiple PIDs with commas")
	cmd.Flags().SetInterspersed(false) // later flags belong to the program
	return cmd
}

// keep returns only with an error.
func (a *app) keep(ctx context.Context, command []string) error {
	path, err := exec.LookPath(command[0])
	if err != nil {
		return cli.Hint(err, "specify a program followed by its arguments; for a shell command line, start with: sh -c")
	}

	logins, err := procmark.Unmark()
	if err != nil {
		return err
	}
	for _, login := range logins {
		req := api.KeepRequest{Login: login, PID: os.Getpid(), Program: keptProgram(path, command[1:])}
		if err := a.recordKeep(ctx, req); err != nil {
			return fmt.Errorf("the program wasn't started because it couldn't be recorded in the audit log: %w", err)
		}
	}

	return fmt.Errorf("start %s: %w", path, syscall.Exec(path, command, os.Environ()))
}

// recordKeep writes the audit record. A connector can't send the cluster anything, so its host uses syslog.
func (a *app) recordKeep(ctx context.Context, req api.KeepRequest) error {
	if !hostlogins.HasLogin(req.Login) {
		return a.LocalClient().Keep(ctx, req)
	}

	log, err := syslog.New(syslog.LOG_AUTHPRIV|syslog.LOG_WARNING, "curfew")
	if err != nil {
		return err
	}
	defer log.Close()
	return log.Warning(fmt.Sprintf("kills won't affect the program %q, PID %d", req.Program, req.PID))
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
