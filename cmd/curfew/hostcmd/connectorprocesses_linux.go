// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/user"
	"path/filepath"
	"strconv"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/kill/hostlogins"
	"github.com/curfew-proxy/curfew/bpf/procmark"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
)

func (a *app) newConnectorProcessesCmd() *cobra.Command {
	var root hostlogins.Root
	var file, account, level, format string
	cmd := &cobra.Command{
		Use:   "processes",
		Short: "Track and kill users' processes for this host's connector",
		Long: `Track the processes that users start through this host's connector, and kill
them when the connector asks. This requires root, and doesn't use the network.
The package runs it as curfew-connector-processes.service.

With --config, it stops tracking and exits if the file has "processes: never",
or if the file omits that setting and doesn't allow this host's port 22.
See docs/guides/connectors.md.`,
		Example: `  sudo curfew connector processes --user curfew-connector --allow 127.0.0.1:22`,
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if os.Geteuid() != 0 {
				return cli.Hint(errors.New("only root can track processes"), "run it with sudo")
			}
			settings, err := connectorSettings(file, root.Allow, file == "")
			if err != nil {
				return err
			}
			root.Allow = settings.Allow
			if root.Run, err = filepath.Abs(root.Run); err != nil || root.Run == "/" { // its name is that of the pins
				return cli.Usage("--run must be a directory of its own, such as %s", hostlogins.DefaultRun)
			}

			return withLog(level, format, func(log *slog.Logger) error {
				root.Log = log
				if settings.TracksProcesses() {
					return trackProcesses(c.Context(), root, account)
				}

				defer notifyReady()
				log.Info("this connector doesn't track processes")
				return procmark.Remove(hostlogins.InstanceOf(root.Run))
			})
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&file, "config", "", "the connector's YAML file")
	flags.StringSliceVar(&root.Allow, "allow", nil, "the HOST:PORT of an sshd on this host (repeatable)")
	flags.StringVar(&root.Run, "run", hostlogins.DefaultRun, "the directory for the socket")
	flags.StringVar(&account, "user", "curfew-connector", "the Unix user that the connector runs as")
	logFlags(cmd, &level, &format)
	return cmd
}

// trackProcesses serves the connector of a Unix user until ctx is done. The kernel keeps tagging processes after that.
func trackProcesses(ctx context.Context, root hostlogins.Root, account string) error {
	u, err := user.Lookup(account)
	if err != nil {
		return cli.Hint(err, "create that user, or specify the connector's user with --user")
	}
	uid, _ := strconv.ParseUint(u.Uid, 10, 32) // both are numbers on Linux
	gid, _ := strconv.ParseUint(u.Gid, 10, 32)
	root.UID = uint32(uid)
	root.GID = uint32(gid)

	_, _ = procmark.Unmark() // if it's started from an SSH login, it must outlive that; Load has the better error
	marks, err := procmark.Load(hostlogins.InstanceOf(root.Run))
	if err != nil {
		return cli.Hint(fmt.Errorf("this host can't track processes: %w", err),
			"fix that, or set processes: never in the connector's file")
	}
	defer marks.Close()

	root.Kernel = marks
	return root.Serve(ctx, func() {
		root.Log.Info("tracking processes", "run", root.Run, "user", account)
		notifyReady()
	})
}

func notifyReady() { _, _ = daemon.SdNotify(false, daemon.SdNotifyReady) } // systemd reports a missing notification
