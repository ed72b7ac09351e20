// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/client/addresses"
	"github.com/curfew-proxy/curfew/internal/client/sshinclude"
	"github.com/curfew-proxy/curfew/internal/net/stall"
	"github.com/curfew-proxy/curfew/internal/report/endtext"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// Access returns how the user reaches each service, also those that are closed now.
func Access(ctx context.Context, agent *client.Agent) ([]client.Access, error) {
	return accessWith(ctx, agent, askUp(ctx, agent))
}

// sshAccess is Access for the SSH services, under each of their names.
func sshAccess(ctx context.Context, agent *client.Agent) ([]client.Access, error) {
	list, err := Access(ctx, agent)
	return agent.WithPlainNames(sshServices(list)), err
}

// askUp starts to ask `curfew up` for its ports, which takes as long as a request to the agent. The result waits for
// the answer, and returns nil without one.
func askUp(ctx context.Context, agent *client.Agent) func() *client.Up {
	answer := sync.OnceValue(func() *client.Up {
		up, _ := runningUp(ctx, agent) // without an answer, its ports are of no use
		return up
	})
	go answer() // ends within upAskTimeout
	return answer
}

// withOneConnection returns an agent whose requests share a connection. Without a key, the first request says so.
func withOneConnection(agent *client.Agent) *client.Agent {
	if signedIn, err := agent.SignedIn(); err == nil {
		return signedIn
	}
	return agent
}

// accessWith is Access with the result of askUp.
func accessWith(ctx context.Context, agent *client.Agent, up func() *client.Up) ([]client.Access, error) {
	signedIn, err := agent.SignedIn()
	if err != nil {
		return nil, withExitCode(err)
	}
	services, err := signedIn.ServicesWithClosed(ctx)
	if err != nil {
		return nil, err
	}
	return withInstalledNames(agent, agent.Access(services, up())), nil
}

// accessTo returns how the user reaches one service. If the session has ended, the error has the reason.
func (a *app) accessTo(ctx context.Context, host, service string) (client.Access, error) {
	agent, err := a.UserAgent(ctx, host)
	if err != nil {
		return client.Access{}, err
	}
	a.noteDefaultAgent(host, agent)
	agent = withOneConnection(agent)
	up := askUp(ctx, agent)

	if err := signedInNow(ctx, agent); err != nil {
		return client.Access{}, err
	}
	signedIn, err := agent.SignedIn()
	if err != nil {
		return client.Access{}, withExitCode(err)
	}
	s, err := signedIn.Service(ctx, service)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == api.CodeNotFound && !errors.As(err, new(*endtext.ClosedError)) {
		e.Hint += "; `curfew status` lists your services"
	}
	if err != nil {
		return client.Access{}, err
	}
	return withInstalledNames(agent, agent.Access([]api.Service{s}, up()))[0], nil
}

// signedInNow returns an error with the reason if the user's session has ended.
func signedInNow(ctx context.Context, agent *client.Agent) error {
	s, err := client.Status(ctx, agent)
	if err == nil && s.Ended != nil {
		err = client.Ended(s)
	}
	return withExitCode(err)
}

// printServices prints the best way to each of the first services.
func (a *app) printServices(agent client.Address, list []client.Access, most int) error {
	if len(list) == 0 {
		_, err := fmt.Fprintln(a.Out, "you don't have access to any services right now")
		return err
	}
	fmt.Fprintln(a.Out)
	hasAccounts := slices.ContainsFunc(list, func(s client.Access) bool { return s.Accounts != nil })
	columns := func(name, nodes, accounts, how string) []string {
		cells := []string{name}
		if len(list[0].Nodes) > 0 {
			cells = append(cells, nodes)
		}
		if hasAccounts {
			cells = append(cells, accounts)
		}
		return append(cells, how)
	}
	t := cli.NewTable(a.Out, columns("SERVICE", "NODES", "ACCOUNTS", "HOW TO USE IT")...)
	for _, s := range list[:min(len(list), most)] {
		nodes := listing.FirstFew(s.Nodes, ", ")
		if s.Away {
			nodes = "(unreachable)"
		}
		t.Row(columns(s.Name, nodes, listing.FirstFew(s.AccountNames(), ", "), s.Ways[0].Line)...)
	}
	if len(list) > most {
		t.Row(columns(fmt.Sprint(len(list)-most, " more"), "", "", a.Aim("find them with: curfew status --search WORD"))...)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	a.noteSSHConfig(agent, list...)
	a.warnOfPorts(localProblems(list...)...)
	lacksPort := func(s client.Access) bool { return s.Local == "" && s.Host == "" && s.LocalProblem == nil }
	if !slices.ContainsFunc(list, lacksPort) {
		return nil
	}
	_, err := fmt.Fprintln(a.Out, a.Aim("\nTo open a local port for each service (for DBeaver and other programs), "+
		"run: curfew up"))
	return err
}

// noteSSHConfig says what the commands for SSH services with accounts need, unless the user has that.
func (a *app) noteSSHConfig(agent client.Address, list ...client.Access) {
	installed := installedSSHFile(agent).hostsWithAccounts()
	needsSettings := func(s client.Access) bool {
		long := s.Name + "." + agent.Label()
		covers := func(pattern string) bool { return sshinclude.Covers(pattern, long) }
		return s.Accounts != nil && !slices.ContainsFunc(installed, covers)
	}

	if slices.ContainsFunc(sshServices(list), needsSettings) {
		fmt.Fprintln(a.Out, a.Aim("\nBefore you first use ssh, run this once: curfew ssh-config --install"))
	}
}

// printAccessEnds says until when policy allows services.
func (a *app) printAccessEnds(ends []api.AccessEnd) {
	for _, end := range client.GroupEnds(ends) {
		line := fmt.Sprintf("your access to %s %s", end.Service, cli.Limits{Deadline: end.At, Left: end.Left.Duration()})
		if end.Left <= 0 {
			line = end.Service + " requires a more recent sign-in"
		}
		if end.Extendable {
			line += a.Aim("; run `curfew extend` to renew it")
		}
		fmt.Fprintln(a.Out, line)
	}
}

// printClosed says until when services are closed, with one line for each time.
func (a *app) printClosed(services []client.Access) {
	names := map[time.Time][]string{}
	for _, s := range services {
		if s.Opens.IsZero() && s.NeedsGrants != nil {
			continue // printOwnGrants has it
		}
		opens := s.Opens.Local()
		names[opens] = append(names[opens], s.Name)
	}

	for _, opens := range slices.SortedFunc(maps.Keys(names), time.Time.Compare) {
		verb := "is"
		if len(names[opens]) > 1 {
			verb = "are"
		}
		fmt.Fprintln(a.Out, listing.FirstFew(names[opens], ", "), verb, &endtext.ClosedError{Opens: opens})
	}
}

// endsPatience is how long status waits for the node of a service.
const endsPatience = 2 * time.Second

// serviceReport is the JSON of status with a service.
type serviceReport struct {
	client.Access
	Ends []api.AccessEnd `json:"access_ends,omitempty"`
}

// serviceStatus prints all ways to a service.
func (a *app) serviceStatus(ctx context.Context, host, service string) error {
	s, err := a.accessTo(ctx, host, service)
	if err != nil {
		return err
	}
	agent, err := a.UserAgent(ctx, host)
	if err != nil {
		return err
	}
	asking, cancel := stall.WithHTTPTimeout(ctx, endsPatience)
	defer cancel()
	ends, _ := client.AccessEnds(asking, agent, service) // the ways also matter while the service's node is off

	if a.JSON() {
		return a.PrintJSON(serviceReport{s, ends})
	}
	a.printAccessEnds(ends)
	a.printOwnGrants(nil, []client.Access{s})
	t := cli.NewTable(a.Out, "PROGRAM", "HOW TO USE "+s.Name)
	for _, w := range s.Ways {
		t.Row(w.Program, w.Line)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	if len(s.AccountNames()) > 0 {
		fmt.Fprintf(a.Out, "\nYour accounts (no password needed): %s\n", display.Clean(strings.Join(s.AccountNames(), ", ")))
	}
	if known := s.KnownAddresses(); len(known) > 0 && addresses.Supported {
		fmt.Fprintf(a.Out, "\nPrograms can also use %s. %s\n", display.Clean(strings.Join(known, " or ")),
			a.Aim("To check whether that's set up, run: curfew addresses"))
	}
	a.noteSSHConfig(agent.Address, s)
	a.warnOfPorts(localProblems(s)...)
	if s.Away {
		fmt.Fprintln(a.Out, "\nIts connector is unreachable: the host may be down.")
	}
	if s.Missing == "" {
		return nil
	}
	_, err = fmt.Fprintf(a.Out, "%s requires you to sign in again: %s\n", display.Clean(s.Name), display.Clean(s.Missing))
	return err
}

// printOwnGrants is the part of a user's status about grants: those that she holds, and those that she could use.
func (a *app) printOwnGrants(held []api.Grant, services []client.Access) {
	for _, g := range held {
		end := cli.Limits{Deadline: g.Until, Left: g.Left.Duration()}
		fmt.Fprintln(a.Out, display.Clean(fmt.Sprintf("your grant %s (%s) %s", g.Name, g.ID, end)))
	}

	opens := map[api.GrantNeed][]string{}
	for _, s := range services {
		for _, need := range s.GrantNeeds() {
			name := s.Name
			if need.Account != "" {
				name += " as " + need.Account
			}
			need.Account = ""
			opens[need] = append(opens[need], name)
		}
	}

	byName := func(x, y api.GrantNeed) int { return cmp.Or(cmp.Compare(x.Name, y.Name), cmp.Compare(x.With, y.With)) }
	for _, need := range slices.SortedFunc(maps.Keys(opens), byName) {
		fmt.Fprintln(a.Out, display.Clean(need.Describe()+" would give you access to "+
			listing.FirstFew(opens[need], ", ")))
		fmt.Fprintln(a.Out, " ", display.Clean(need.Hint()))
	}
}
