// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent"
	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/agent/host/rundir"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// reloadTimeout is longer than the agent itself waits for its proxy process.
const reloadTimeout = 45 * time.Second

const hintReloadOnNode = "a reload requires root on the node, even for a dry run; log in to that host and use sudo"

func (a *app) newReloadCmd() *cobra.Command {
	var run string
	var dryRun bool
	cmd := &cobra.Command{
		Use:   "reload",
		Short: "Apply changes to the agent's configuration",
		Long: `Make this host's agent reread its configuration and the files it refers to. The
command waits until the new configuration is in effect, then lists the changed
keys that need a restart and the connections that the change closed.

With --dry-run, it changes nothing, and instead lists what the change would
close and which signed-in users would gain or lose each service. In that case,
the exit code is 3 if a policy engine fails or doesn't respond in time about the
open connections.

If the configuration has a mistake, the old one stays in effect and the exit
code is 1. This command requires root on the node.`,
		Example: `  curfew reload --dry-run
  curfew config check /etc/curfew/curfew.yaml && curfew reload`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return a.reload(c.Context(), run, dryRun) },
	}
	cmd.Flags().StringVar(&run, "run", cli.DefaultRun, "the agent's run directory")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "only show what the reload would change and close")
	cmd.SetFlagErrorFunc(func(_ *cobra.Command, err error) error {
		if err.Error() == "unknown flag: --agent" {
			return cli.Hint(errors.New("a reload doesn't work over the network"), hintReloadOnNode)
		}
		return err
	})
	return cmd
}

// orOnNode replaces the advice to start an agent, if this host has no configuration for one.
func orOnNode(err error, config string) error {
	e, ok := errors.AsType[*api.Error](err)
	_, statErr := os.Stat(config)
	if ok && e.Code == api.CodeUnreachable && errors.Is(statErr, fs.ErrNotExist) {
		e.Hint = hintReloadOnNode + "; if its agent is running on this host, specify the run directory with --run"
	}
	return err
}

func (a *app) reload(ctx context.Context, run string, dryRun bool) error {
	ctx, cancel := context.WithTimeout(ctx, reloadTimeout)
	defer cancel()

	request := a.requestReload
	state := "is in effect"
	if dryRun {
		request = agent.TryReload
		state = "is valid; this is a dry run, so nothing was changed"
	}

	result, err := request(ctx, run)
	if run == cli.DefaultRun {
		err = orOnNode(err, cli.DefaultConfig)
	}
	if err != nil {
		return err
	}
	for _, warning := range result.Warnings {
		a.Warnf("%s", warning)
	}
	if a.JSON() {
		err = a.PrintJSON(result)
	} else if result.Error == "" {
		_, err = fmt.Fprintf(a.Out, "%s %s\n", result.Config, state)
		for _, key := range result.Changed {
			fmt.Fprintf(a.Out, "changed: %s\n", display.Clean(key))
		}
		for _, key := range result.NeedsRestart {
			fmt.Fprintf(a.Out, "needs a restart: %s\n", display.Clean(key))
		}
		if len(result.NeedsRestart) > 0 {
			hint := result.RestartHint
			if !dryRun {
				hint = restartHintInStatus(ctx, run)
			}
			a.hintUnusedKeys(hint)
		}
		for line := range strings.Lines(result.Advice) {
			fmt.Fprintf(a.Out, "note: %s\n", display.Clean(a.Aim(strings.TrimSpace(line))))
		}
		err = cmp.Or(err, a.printCuts(result.Cut, dryRun))
		if dryRun {
			err = cmp.Or(err, a.printAccessChanges(result.Access))
		}
	}
	if result.Error != "" {
		return cli.Hint(errors.New(result.Error),
			"the old configuration is still in effect; fix %s and reload again", result.Config)
	}
	if err == nil && dryRun && result.Cut != nil && !result.Cut.Certain() {
		return &cli.Hinted{Err: cli.ErrQuiet, Code: cli.ExitLeft}
	}
	return err
}

// hintUnusedKeys says how to apply the keys that a reload or an upgrade leaves out. It prints the agent's own hint,
// or the usual one if the agent didn't respond.
func (a *app) hintUnusedKeys(ofAgent string) {
	hint := cmp.Or(ofAgent, api.HintUpgrade)
	if cli.InPod() {
		hint = api.HintRestartPods
	}
	fmt.Fprintln(a.Err, "hint:", display.Clean(a.Aim(hint)))
}

// restartHintInStatus returns the agent's hint for the keys that are not in use now, or "".
func restartHintInStatus(ctx context.Context, run string) string {
	for _, problem := range statusAfterChange(ctx, run).Problems {
		if problem.About == api.AboutConfiguration {
			return problem.Hint
		}
	}
	return ""
}

// statusAfterChange returns the status of the agent. It ignores errors, because the change is done.
func statusAfterChange(ctx context.Context, run string) api.Status {
	ctx, cancel := context.WithTimeout(ctx, afterChangeTimeout)
	defer cancel()

	info, _ := rundir.Read(run)
	status, _ := control.NewClient(info.Socket).Status(ctx)
	return status
}

// requestReload is rundir.RequestReload with the lists of cuts and engines, for which the message to the privileged
// process has no room.
func (a *app) requestReload(ctx context.Context, run string) (rundir.ReloadResult, error) {
	result, err := rundir.RequestReload(ctx, run)
	if err != nil || result.Error != "" {
		return result, err
	}
	result.Warnings = append(result.Warnings, gatewayWarnings(ctx, run)...)
	if result.Cut == nil {
		return result, nil
	}

	info, _ := rundir.Read(run) // after an error, the request fails
	cuts, err := control.NewClient(info.Socket).LastCuts(ctx)
	if err == nil && cuts.Reload == result.Cut.Reload { // otherwise the numbers must do
		result.Cut = &cuts
	}
	return result, nil
}

// gatewayWarnings says who must act because the certificate or the port has changed lately.
func gatewayWarnings(ctx context.Context, run string) (list []string) {
	for _, warning := range statusAfterChange(ctx, run).Limitations {
		if warning.About == api.AboutNewCertificate || warning.About == api.AboutNewPort {
			list = append(list, warning.String()+"; "+warning.Hint)
		}
	}
	return list
}

// printCuts prints what a reload ends. It prints nothing for a real reload that has put nothing at risk.
func (a *app) printCuts(c *api.ReloadCuts, dryRun bool) error {
	if c == nil || c.Total() == 0 && c.Certain() && !dryRun {
		return nil
	}

	if dryRun {
		fmt.Fprintf(a.Out, "would close: %s\n", c)
	} else {
		fmt.Fprintf(a.Out, "closed: %s\n", c)
	}
	if c.Undecided > 0 {
		fmt.Fprintf(a.Out, "not known yet: %s still awaiting a policy engine's decision\n",
			listing.Count(c.Undecided, "connection"))
	}
	for _, e := range c.FailingEngines {
		if e.Waiting {
			fmt.Fprintf(a.Out, "the policy engine for %s hasn't responded to all requests yet\n", display.Clean(e.Service))
			continue
		}
		fmt.Fprintf(a.Out, "%s refuses new connections until its policy engine returns decisions: %s\n",
			display.Clean(e.Service), display.Clean(e.Error))
	}

	if len(c.List) > 0 {
		fmt.Fprintln(a.Out)
		t := cli.NewTable(a.Out, "WHAT", "USER", "SESSION", "SERVICE", "SOURCE", "WHY")
		for _, cut := range c.List {
			t.Row(describeCut(&cut), cut.User, cut.Session.Short(), cut.Service, cli.Address(cut.Source), cut.Why)
		}
		if err := t.Flush(); err != nil {
			return err
		}
	}

	if more := c.Total() - len(c.List); more > 0 {
		fmt.Fprintf(a.Out, "not listed: %d\n", more)
	}
	if !dryRun && (c.Undecided > 0 || c.Total() > len(c.List)) {
		fmt.Fprintln(a.Err, a.Aim("hint: the rest will appear in the audit log: curfew audit --since 5m"))
	}
	return nil
}

func describeCut(c *api.Cut) string {
	switch {
	case c.Request != "":
		return c.Request
	case c.Connection != 0:
		return fmt.Sprintf("connection %d", c.Connection)
	}
	return c.Kind
}
