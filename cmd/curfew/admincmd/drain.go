// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/listing"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// drainOptions has the flags of drain.
type drainOptions struct {
	undo, wait bool
	timeout    time.Duration // 0: none
}

func (a *app) newDrainCmd() *cobra.Command {
	var o drainOptions
	cmd := &cobra.Command{
		Use:   "drain",
		Short: "Take this node out of its load balancer and show the remaining connections",
		Long: `Take this node out of its load balancer by making /readyz respond with 503. No
connections are closed, and the node still serves any clients that connect. Run
the command again to see the remaining connections. The drain lasts until you
use --undo or until the agent or its proxy process restarts, as it does after
kill --local --all.

The command warns you if stopping this node would leave the other nodes without
a majority, so that their strict services would stop too.

With --wait, the exit code is 3 if connections remain after --timeout, and 1 if
the drain is undone in the meantime.

With --agent, specify the node rather than the load balancer. This requires the
cluster and view roles.`,
		Example: `  curfew drain
  curfew drain --wait --timeout 1h && systemctl restart curfew
  curfew drain --undo`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if c.Flags().Changed("timeout") && (!o.wait || o.timeout <= 0) {
				return cli.Usage("--timeout requires --wait and a duration greater than zero")
			}
			return a.drain(c.Context(), o)
		},
	}
	cmd.Flags().BoolVar(&o.undo, "undo", false, "put the node back in service")
	cmd.Flags().BoolVar(&o.wait, "wait", false, "wait until no connections are left")
	cmd.Flags().DurationVar(&o.timeout, "timeout", 0, "with --wait, give up after this long")
	cmd.MarkFlagsMutuallyExclusive("undo", "wait")
	return cmd
}

// drainReport is the JSON of drain.
type drainReport struct {
	Node        string               `json:"node"`
	Drain       *api.Drain           `json:"drain,omitempty"`
	Warning     *api.Problem         `json:"warning,omitempty"`
	Connections []api.ConnectionInfo `json:"connections,omitzero"` // that are left; absent after --undo
}

func (a *app) drain(ctx context.Context, o drainOptions) error {
	res, err := a.client().Drain(ctx, api.DrainRequest{Undo: o.undo})
	if err != nil {
		return err
	}
	r := drainReport{Node: res.Node, Drain: res.Drain, Warning: res.Warning}
	if r.Drain == nil && !o.undo {
		return cli.Hint(fmt.Errorf("node %s isn't draining", r.Node), "someone undid the drain at the same time; try again")
	} else if o.undo {
		return a.printDrain(r)
	}
	if !a.JSON() {
		fmt.Fprintf(a.Out, "node %s has been draining since %s; %s\n",
			display.Clean(r.Node), cli.When(r.Drain.Since), a.Aim("put it back in service with: curfew drain --undo"))
	}
	if w := r.Warning; w != nil {
		a.Warnf("%s; %s", display.Clean(w.Text), display.Clean(w.Hint))
	}
	if o.wait {
		r.Connections, err = a.awaitDrained(ctx, o.timeout)
	} else {
		r.Connections, err = a.client().Connections(ctx, control.ConnectionFilter{})
	}
	if err != nil {
		return err
	}
	if err := a.printDrain(r); err != nil || !o.wait || len(r.Connections) == 0 {
		return err
	}
	return &cli.Hinted{Code: cli.ExitLeft, Hint: "wait longer, or stop the agent to close them",
		Err: fmt.Errorf("%s left after %v", listing.Count(len(r.Connections), "connection"), o.timeout)}
}

const (
	drainPoll     = 250 * time.Millisecond
	drainProgress = 5 * time.Second // the least time between two lines of progress
)

// awaitDrained waits until the node has no connections, and shows the progress. After the timeout, it returns those
// that are left.
func (a *app) awaitDrained(ctx context.Context, timeout time.Duration) ([]api.ConnectionInfo, error) {
	began, shown, shownAt := time.Now(), 0, time.Time{}
	for {
		st, err := a.client().Status(ctx)
		switch {
		case err != nil:
			return nil, err
		case st.Drain == nil:
			return nil, cli.Hint(fmt.Errorf("node %s is no longer draining", st.Node),
				"someone undid the drain, or the agent restarted; see: curfew audit --action cluster")
		case st.Connections == 0:
			return []api.ConnectionInfo{}, nil
		case timeout > 0 && time.Since(began) >= timeout:
			return a.client().Connections(ctx, control.ConnectionFilter{})
		case st.Connections != shown && time.Since(shownAt) >= drainProgress:
			shown, shownAt = st.Connections, time.Now()
			fmt.Fprintf(a.Err, "waiting for %s\n", listing.Count(shown, "connection"))
		}
		if !wait.For(ctx, drainPoll) {
			return nil, cli.Hint(ctx.Err(), "the node is still draining; put it back in service with: curfew drain --undo")
		}
	}
}

func (a *app) printDrain(r drainReport) error {
	switch {
	case a.JSON():
		return a.PrintJSON(r)
	case r.Drain == nil:
		fmt.Fprintf(a.Out, "node %s isn't draining\n", display.Clean(r.Node))
	case len(r.Connections) == 0:
		fmt.Fprintln(a.Out, "no connections are left")
	default:
		fmt.Fprintf(a.Out, "%s left:\n", listing.Count(len(r.Connections), "connection"))
		return a.printConnections(onNode(r.Node, r.Connections), false)
	}
	return nil
}
