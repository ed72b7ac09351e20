// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/rundir"
	"github.com/curfew-proxy/curfew/cmd/text"
)

// reloadTimeout is longer than the agent itself waits for its proxy process.
const reloadTimeout = 45 * time.Second

func (a *app) newReloadCmd() *cobra.Command {
	var run string
	cmd := &cobra.Command{
		Use:   "reload",
		Short: "Make the agent use its changed configuration",
		Long: `Make the agent of this host read its configuration again, with the files that it names.
This waits until the new configuration is in use, and lists the changed keys that need a
restart.

After a mistake, the old configuration stays in use, and the exit code is 1.
This needs root.`,
		Example: `  curfew config check /etc/curfew/curfew.yaml && curfew reload`,
		Args:    cobra.NoArgs,
		RunE:    func(c *cobra.Command, _ []string) error { return a.reload(c.Context(), run) },
	}
	cmd.Flags().StringVar(&run, "run", defaultRun, "the agent's run directory")
	return cmd
}

func (a *app) reload(ctx context.Context, run string) error {
	ctx, cancel := context.WithTimeout(ctx, reloadTimeout)
	defer cancel()
	result, err := rundir.RequestReload(ctx, run)
	if err != nil {
		return err
	}
	for _, warning := range result.Warnings {
		a.warnf("%s", warning)
	}
	if a.json() {
		err = a.printJSON(result)
	} else if result.Error == "" {
		_, err = fmt.Fprintf(a.out, "%s is in use\n", result.Config)
		for _, key := range result.Changed {
			fmt.Fprintf(a.out, "changed: %s\n", text.Clean(key))
		}
		for _, key := range result.NeedsRestart {
			fmt.Fprintf(a.out, "needs a restart: %s\n", text.Clean(key))
		}
		if len(result.NeedsRestart) > 0 && inPod() {
			fmt.Fprintln(a.err, "hint: restart the pods with `kubectl rollout restart`, which cuts their connections")
		} else if len(result.NeedsRestart) > 0 {
			fmt.Fprintln(a.err, a.aim("hint: try `curfew upgrade` first: it applies most such keys, and cuts no connection"))
		}
		for line := range strings.Lines(result.Advice) {
			fmt.Fprintf(a.out, "note: %s\n", text.Clean(a.aim(strings.TrimSpace(line))))
		}
	}
	if result.Error != "" {
		return hint(errors.New(result.Error), "the old configuration stays in use; correct %s and reload again", result.Config)
	}
	return err
}
