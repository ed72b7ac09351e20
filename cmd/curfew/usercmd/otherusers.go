// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/util/display"
)

func otherUsersFlag(cmd *cobra.Command, allow *bool) {
	cmd.Flags().BoolVar(allow, "allow-other-users", false, "allow connections from containers and other users of "+
		"this computer")
}

// upUsers has the flags that say who can use the ports of `curfew up`.
type upUsers struct{ others, onlyMe bool }

func (u *upUsers) add(cmd *cobra.Command) {
	otherUsersFlag(cmd, &u.others)
	cmd.Flags().BoolVar(&u.onlyMe, "only-me", false, "allow only your own programs (the default)")
	_ = cmd.Flags().MarkHidden("only-me") // installed units and scripts have it
	cmd.MarkFlagsMutuallyExclusive("allow-other-users", "only-me")
}

// arguments returns the arguments for the process that opens the ports.
func (u upUsers) arguments(agent client.Address) []string {
	args := []string{"up", "--foreground", "--agent", agent.String()}
	if u.others {
		args = append(args, "--allow-other-users")
	}
	return args
}

// metBy reports whether a running `curfew up` does what the flags ask for. Without ports, that is not known.
func (u upUsers) metBy(up client.Up) bool {
	switch {
	case u.others:
		return len(up.Services) > 0 && len(up.Private) == 0
	case u.onlyMe:
		return len(up.Services) > 0 && len(up.Private) == len(up.Services)
	}
	return true
}

// noteSharedPorts tells the user which ports of `curfew up` others can use.
func (a *app) noteSharedPorts(up client.Up) {
	open := maps.Clone(up.Services)
	for _, service := range up.Private {
		delete(open, service)
	}

	if len(open) == 0 {
		return
	}

	shared := display.Clean(strings.Join(slices.Sorted(maps.Keys(open)), ", "))
	fmt.Fprintf(a.Err, "note: all users of this computer can use the ports for %s\nhint: to block them, "+
		"run `curfew down`, and then: curfew up%s\n", shared, cli.Option("agent", a.Given("agent")))
}

// noteListenerOnNetwork tells the user who can use a port of `curfew connect` that is outside loopback.
func (a *app) noteListenerOnNetwork(l net.Listener, allowsOthers bool) {
	switch {
	case !client.OnNetwork(l):
	case allowsOthers:
		fmt.Fprintf(a.Err, "note: %s is not a loopback address, so anyone who can reach it can use your session\n", l.Addr())
	default:
		fmt.Fprintf(a.Err, "note: only your own programs on this computer can use %s; with --allow-other-users, "+
			"anyone who can reach it can use your session\n", l.Addr())
	}
}
