// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/agent/host/rundir"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/util/display"
)

// upgradeTimeout is longer than all steps of the agent together may take.
const upgradeTimeout = 4 * time.Minute

func (a *app) newUpgradeCmd() *cobra.Command {
	var run string
	cmd := &cobra.Command{
		Use:   "upgrade",
		Short: "Switch the agent to a new version without dropping connections",
		Long: `Make this host's agent re-execute the program file that it was started from.
Install the new version at that path first. Live connections stay open in the
old process, and the configuration is read again. This command requires root.
See docs/guides/upgrade.md.

The exit code is one of:
  0  the upgrade succeeded
  1  the upgrade failed, and the message says what's running now
  5  nothing changed, because this version requires a restart`,
		Example: `  install curfew /usr/local/bin/curfew && curfew upgrade`,
		Args:    cobra.NoArgs,
		RunE:    func(c *cobra.Command, _ []string) error { return a.upgrade(c.Context(), run) },
	}
	cmd.Flags().StringVar(&run, "run", cli.DefaultRun, "the agent's run directory")
	return cmd
}

func (a *app) upgrade(ctx context.Context, run string) error {
	ctx, cancel := context.WithTimeout(ctx, upgradeTimeout)
	defer cancel()
	result, err := rundir.RequestUpgrade(ctx, run)
	if err != nil {
		return err
	}
	if result.Outcome == rundir.Upgraded {
		result.Warnings = append(result.Warnings, cli.ServiceWarnings(servicesAfterUpgrade(ctx, run))...)
		result.Warnings = append(result.Warnings, gatewayWarnings(ctx, run)...)
	}
	for _, warning := range result.Warnings {
		a.Warnf("%s", warning)
	}
	if a.JSON() {
		err = a.PrintJSON(result)
	} else if result.Outcome == rundir.Upgraded {
		_, err = fmt.Fprintf(a.Out, "%s is now running: version %s, previously %s\n", display.Clean(result.Program),
			display.Clean(result.To), display.Clean(result.From))
		for _, key := range result.NeedsRestart {
			fmt.Fprintf(a.Out, "needs a restart: %s\n", display.Clean(key))
		}
		if len(result.NeedsRestart) > 0 {
			a.hintUnusedKeys(restartHintInStatus(ctx, run))
		}
	}
	return errors.Join(err, upgradeError(&result))
}

// afterChangeTimeout limits the requests that follow a reload or an upgrade.
const afterChangeTimeout = 5 * time.Second

// servicesAfterUpgrade returns the services of all nodes. It ignores errors, because the upgrade is done.
func servicesAfterUpgrade(ctx context.Context, run string) []api.ServiceInfo {
	info, err := rundir.Read(run)
	if err != nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, afterChangeTimeout)
	defer cancel()
	list, _ := control.NewClient(info.Socket).Services(ctx)
	return list
}

// upgradeError returns nil for an upgrade that is done.
func upgradeError(r *rundir.UpgradeResult) error {
	why := errors.New(r.Error)
	switch r.Outcome {
	case rundir.Upgraded:
		return nil
	case rundir.Incompatible:
		if cli.InPod() {
			return &cli.Hinted{Err: why, Code: cli.ExitRestart,
				Hint: "nothing was changed; restart the pods, which drops all connections: kubectl rollout restart"}
		}
		return &cli.Hinted{Err: why, Code: cli.ExitRestart,
			Hint: "nothing was changed; to use the new version, restart the agent, which drops all connections: " +
				"systemctl restart curfew"}
	case rundir.HalfDone:
		return cli.Hint(why, "no connections were dropped; see the agent's log, then upgrade again or restart")
	case rundir.Stopping:
		return cli.Hint(why, "it will use the new program the next time it starts")
	case rundir.Cut:
		return cli.Hint(why, "all of this agent's connections were dropped, and the old version is restarting; see its log")
	}
	return cli.Hint(why, "nothing was changed; the old version is still running with its old configuration")
}
