// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// trialPoll is how often doctor asks the agent whether the browser has come back.
const trialPoll = 200 * time.Millisecond

// trySignIn is curfew doctor --sign-in.
func (a *app) trySignIn(ctx context.Context, provider string) error {
	t, err := a.LocalClient().BeginTrial(ctx, api.TrialRequest{Provider: provider})
	if errors.Is(err, fs.ErrNotExist) {
		return cli.Hint(errors.New("no agent is running on this host"), "start it first: systemctl start curfew")
	} else if err != nil {
		return err
	}
	fmt.Fprintf(a.Err, "Open this URL in a browser on any machine, and sign in to %s as an ordinary user.\nThe "+
		"provider should ask you to sign in again after a few seconds. No session is created.\n\n    %s\n\n",
		display.Clean(t.Provider), t.URL)
	if os.Getenv("BROWSER") != "" { // otherwise root's browser would start, or none on a server
		_ = client.OpenBrowser(t.URL) // the link is printed
	}
	for !t.Done {
		if !wait.For(ctx, trialPoll) {
			return cli.Hint(errors.New("interrupted before the browser returned"),
				"if the provider showed an error, check the client ID and redirect URL registered with it")
		}
		if t, err = a.LocalClient().Trial(context.WithoutCancel(ctx), t.ID); err != nil {
			return err
		}
	}
	if err := a.printTrial(t); err != nil {
		return err
	}
	switch {
	case t.Identity == nil:
		return cli.Hint(errors.New("the sign-in failed"), "see the agent's log: journalctl -u curfew")
	case slices.ContainsFunc(t.Checks, func(c api.Check) bool { return !c.OK }):
		return &cli.Hinted{Err: errors.New("the sign-in works, " +
			"but there are gaps"), Code: cli.ExitLeft, Hint: "see the hints above"}
	}
	return nil
}

func (a *app) printTrial(t api.Trial) error {
	if a.JSON() {
		return a.PrintJSON(t)
	}
	for _, c := range t.Checks {
		works := "ok"
		if !c.OK {
			works = "GAP"
		} else if c.Untested {
			works = "?"
		}
		fmt.Fprintf(a.Out, "%-4s %-20s %s\n", works, display.Clean(c.Name), display.Clean(c.Detail))
		if c.Hint != "" {
			fmt.Fprintf(a.Out, "%-25s hint: %s\n", "", display.Clean(a.Aim(c.Hint)))
		}
	}
	return nil
}
