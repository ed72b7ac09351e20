// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/client/addresses"
	"github.com/curfew-proxy/curfew/internal/util/display"
)

// warnOfAddresses tests the installed addresses, for `curfew up` and `curfew status`. It prints nothing if all is well.
// Services and up may be nil, as for client.KnownAddresses.
func (a *app) warnOfAddresses(ctx context.Context, agent client.Address, services []api.Service, up *client.Up) {
	home, err := client.Home()
	if err != nil || !addresses.Supported {
		return
	}

	report, err := addresses.Local().Survey(ctx, ownUID(), client.KnownAddresses(home, agent, services, up))
	if err != nil {
		a.Warnf("couldn't test your services' addresses: %v", err)
		return
	}

	for _, warning := range report.Warnings() {
		a.Warnf("%s", warning)
	}
	if names := report.NewServices(); names != "" {
		fmt.Fprintf(a.Err, "note: the addresses for %s aren't installed yet\n", display.Clean(names))
	}
	a.hintAtAddresses(report)
}

// warnOfAddressesInStatus is warnOfAddresses with the services of a status. They are nil if the session has ended.
func (a *app) warnOfAddressesInStatus(ctx context.Context, agent *client.Agent, listed []client.Access) {
	state, err := addresses.Local().State()
	hasAddresses := slices.ContainsFunc(listed, func(s client.Access) bool { return s.KnownAs != nil })
	if err == nil && !hasAddresses && len(state.Of(ownUID(), agent.Address.String())) == 0 {
		return // a question to `curfew up` costs a request to the agent
	}

	var services []api.Service
	if listed != nil && agent.Named() == agent.Address { // at another member, services can have other names
		services = make([]api.Service, len(listed))
		for i, s := range listed {
			services[i] = s.Service
		}
	}

	up, err := runningUp(ctx, agent)
	if err != nil {
		up = nil // its ports are of no use
	}
	a.warnOfAddresses(ctx, agent.Address, services, up)
}

// hintAtAddresses names the command that makes the addresses of a report work, if there is one.
func (a *app) hintAtAddresses(report addresses.Report) {
	needsInstall := len(report.In(addresses.New, addresses.Lost, addresses.Outdated, addresses.Obsolete,
		addresses.Unrouted)) > 0
	switch {
	case !report.UpRuns && len(report.In(addresses.Installed)) > 0:
		fmt.Fprintln(a.Err, a.Aim("hint: the installed addresses only work while this is running: curfew up"))
	case needsInstall:
		fmt.Fprintln(a.Err, a.Aim("hint: to update the addresses, run: curfew addresses --install"+
			cli.Option("user", a.Given("user"))))
	}
}
