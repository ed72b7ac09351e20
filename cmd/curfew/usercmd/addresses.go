// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/client/addresses"
	"github.com/curfew-proxy/curfew/internal/util/display"
)

// addressesFlags are those of `curfew addresses`.
type addressesFlags struct {
	host, user             string
	install, remove, apply bool
	yes, dryRun            bool
}

func (a *app) newAddressesCmd() *cobra.Command {
	var f addressesFlags
	cmd := &cobra.Command{
		Use:   "addresses",
		Short: "Let programs reach services at their real addresses (Linux)",
		Long: `List your services' real addresses, and test the ones that are installed.
Clients of MongoDB replica sets, Redis Cluster, Sentinel, and Kafka need these
addresses, as do TLS clients that verify the server's name.

--install redirects your connections to these addresses through the ports of
curfew up, which must be running. It asks before adding an address, and uses
sudo to get root. It adds marked lines to /etc/hosts, an nftables table, and
routing rules. Run it again whenever the list changes. The exit code is 1 if an
address was skipped.

On macOS and Windows, --install only prints instructions, which are untested.
See docs/guides/addresses.md.`,
		Example: `  curfew addresses
  curfew addresses --install
  curfew addresses --remove`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return a.addresses(c.Context(), f) },
	}

	flags := cmd.Flags()
	agentFlag(cmd, &f.host)
	flags.BoolVar(&f.install, "install", false, "install the addresses, and remove any that are no longer listed")
	flags.BoolVar(&f.remove, "remove", false, "remove your addresses for all agents, or only for the one in --agent")
	flags.BoolVar(&f.yes, "yes", false, "install new addresses without prompting")
	flags.BoolVar(&f.dryRun, "dry-run", false, "show what would be installed or removed, without changing anything")
	flags.StringVar(&f.user, "user", "", "as root: act for the user with this name or ID (default: the user who ran sudo)")
	flags.BoolVar(&f.apply, "apply", false, "as root: apply the plan from standard input")
	flags.Lookup("apply").Hidden = true
	cmd.MarkFlagsMutuallyExclusive("install", "remove", "apply")
	cmd.MarkFlagsMutuallyExclusive("dry-run", "apply")
	return cmd
}

func (a *app) addresses(ctx context.Context, f addressesFlags) error {
	if (f.yes || f.dryRun) && !f.install && !f.remove {
		return cli.Usage("--yes and --dry-run require --install or --remove")
	}
	owner, err := addressOwner(f.user)
	if err != nil {
		return err
	}

	switch {
	case f.apply:
		return applyHandedPlan(owner)
	case f.remove:
		return a.removeAddresses(ctx, owner, f)
	}

	report, err := a.surveyFor(ctx, owner, f.host)
	switch {
	case err != nil:
		return err
	case f.install:
		return a.installAddresses(ctx, owner, report, f)
	case a.JSON():
		return a.PrintJSON(report)
	}

	err = a.printAddresses(report)
	a.hintAtAddresses(report)
	return err
}

// surveyOwnAddresses asks the agent for the services, and compares their addresses with the installed ones.
func (a *app) surveyOwnAddresses(ctx context.Context, host string) (addresses.Report, error) {
	home, err := client.Home()
	if err != nil {
		return addresses.Report{}, err
	}
	agent, err := a.upAgent(ctx, host)
	if err != nil {
		return addresses.Report{}, err
	}
	if err := signedInNow(ctx, agent); err != nil {
		return addresses.Report{}, err
	}

	signedIn, err := agent.SignedIn()
	if err != nil {
		return addresses.Report{}, withExitCode(err)
	}
	services, err := signedIn.ServicesWithClosed(ctx)
	if err != nil {
		return addresses.Report{}, err
	}
	up, err := runningUp(ctx, agent)
	if err != nil {
		return addresses.Report{}, err
	}

	return addresses.Local().Survey(ctx, ownUID(), client.KnownAddresses(home, agent.Address, services, up))
}

func ownUID() uint32 { return uint32(os.Geteuid()) }

func (a *app) printAddresses(report addresses.Report) error {
	if len(report.Addresses) == 0 {
		_, err := fmt.Fprintln(a.Out, "none of your services has an address; your administrator can set them with known_as")
		return err
	}

	t := cli.NewTable(a.Out, "ADDRESS", "SERVICE", "LOCAL PORT", "STATE")
	for _, e := range report.Addresses {
		port := ""
		if e.Port != 0 {
			port = fmt.Sprint(e.Port)
		}
		t.Row(e.KnownAs, e.Service, port, strings.TrimSuffix(string(e.State)+": "+e.Problem, ": "))
	}
	return t.Flush()
}

// installResult is the JSON of --install. Its report is from before the change.
type installResult struct {
	addresses.Report
	Applied     bool   `json:"applied"`
	BootCommand string `json:"boot_command,omitempty"` // for a system without systemd
	Steps       string `json:"manual_steps,omitempty"` // for other systems than Linux
}

func (a *app) installAddresses(ctx context.Context, owner localUser, report addresses.Report, f addressesFlags) error {
	plan := report.Plan()
	if len(plan.Redirects) > 0 && !report.UpRuns {
		return cli.Hint(errors.New("the addresses point to the ports of curfew up, "+
			"which isn't running"), "start it: curfew up")
	}
	if !addresses.Supported {
		return a.printManualSteps(report)
	}

	system := addresses.Local()
	before, err := system.State()
	if err != nil {
		return err
	}
	if _, err := system.Check(owner.uid, plan); err != nil {
		return err
	}
	if !a.JSON() {
		if err := a.printAddresses(report); err != nil {
			return err
		}
	}

	result := installResult{Report: report}
	hasWork := len(plan.Redirects) > 0 || len(before.Of(owner.uid, plan.Agent)) > 0
	if hasWork && !f.dryRun {
		if err := a.confirmAddresses(ctx, before.Unconfirmed(owner.uid, plan), f.yes); err != nil {
			return err
		}
		if err := a.applyPlan(ctx, owner, plan); err != nil {
			return err
		}
		result.Applied = true
	}
	if result.Applied && len(plan.Redirects) > 0 {
		result.BootCommand = system.BootCommand()
	}

	if err := a.printInstalled(result, f.dryRun); err != nil {
		return err
	}
	if left := report.In(addresses.Unusable); len(left) > 0 {
		return fmt.Errorf("can't install %d of the addresses, including %s: %s",
			len(left), left[0].KnownAs, left[0].Problem)
	}
	return nil
}

func (a *app) printInstalled(r installResult, dryRun bool) (err error) {
	if r.BootCommand != "" {
		fmt.Fprintf(a.Err, "note: this system doesn't use systemd; run this as root at every boot: %s\n", r.BootCommand)
	}

	count := len(r.Plan().Redirects)
	switch {
	case a.JSON():
		return a.PrintJSON(r)
	case dryRun:
		_, err = fmt.Fprintf(a.Out, "addresses to install: %d; nothing was changed\n", count)
	case r.Applied:
		_, err = fmt.Fprintf(a.Out, "addresses installed: %d\n", count)
	}
	return err
}

// confirmAddresses asks about new addresses, because an agent can claim any name.
func (a *app) confirmAddresses(ctx context.Context, added []addresses.Redirect, yes bool) error {
	if yes || len(added) == 0 {
		return nil
	}

	fmt.Fprintln(a.Err, "\nYour connections to these addresses will go to the agent, on every network:")
	for _, r := range added {
		effect := "Other ports on this name will stop working for all users of this computer."
		if len(r.Real) > 0 {
			effect = "This hides the same port on any device at " + strings.Trim(fmt.Sprint(r.Real), "[]") + "."
		}
		fmt.Fprintf(a.Err, "  %s  %s\n", r.KnownAs, effect)
	}
	fmt.Fprint(a.Err, "Install them? [yes/no] ")

	answer := make(chan bool, 1)
	go func() { answer <- cli.SaysYes() }() // a read cannot be cancelled, and the program ends
	select {
	case <-ctx.Done():
		return ctx.Err()
	case agreed := <-answer:
		if !agreed {
			return cli.Hint(errors.New("nothing was installed"),
				"type yes to confirm; in a script, run: "+
					"curfew addresses --install --yes%s", cli.Option("user", a.Given("user")))
		}
		return nil
	}
}

func (a *app) printManualSteps(report addresses.Report) error {
	steps, err := addresses.ManualSteps(runtime.GOOS, report.Plan())
	if err != nil {
		return err
	}

	if a.JSON() {
		err = a.PrintJSON(installResult{Report: report, Steps: steps})
	} else {
		_, err = fmt.Fprint(a.Out, display.CleanLines(steps))
	}
	return cmp.Or(err, errors.New("nothing was installed: this only works on Linux"))
}

// removeResult is the JSON of --remove.
type removeResult struct {
	Addresses []addresses.Redirect `json:"addresses"`
	Applied   bool                 `json:"applied"`

	leftovers bool // see addresses.System.HasLeftovers
}

// removeAddresses needs neither a session nor the agent.
func (a *app) removeAddresses(ctx context.Context, owner localUser, f addressesFlags) error {
	if !addresses.Supported {
		return cli.Hint(errors.New("addresses can only be installed on Linux"),
			"undo the steps manually, starting with the hosts file")
	}

	var plan addresses.Plan
	if f.host != "" {
		home, _ := client.Home() // without one, no agent is known
		agent, err := client.KnownAddress(home, f.host)
		if err != nil {
			return cli.Usage("%w", err)
		}
		plan.Agent = agent.String()
	}

	system := addresses.Local()
	state, err := system.State()
	if err != nil {
		return err
	}
	result := removeResult{Addresses: []addresses.Redirect{}, leftovers: system.HasLeftovers()}
	for _, in := range state.Of(owner.uid, plan.Agent) {
		result.Addresses = append(result.Addresses, in.Redirects...)
	}

	hasWork := len(result.Addresses) > 0 || result.leftovers
	if hasWork && !f.dryRun {
		if err := a.applyPlan(ctx, owner, plan); err != nil {
			return err
		}
		result.Applied = true
	}

	if a.JSON() {
		return a.PrintJSON(result)
	}
	return a.printRemoved(result, owner, state.Installations, f.dryRun)
}

func (a *app) printRemoved(r removeResult, owner localUser, before []addresses.Installation, dryRun bool) error {
	verb := "removed"
	if dryRun {
		verb = "would remove"
	}

	var lines strings.Builder
	for _, redirect := range r.Addresses {
		fmt.Fprintln(&lines, verb, redirect.KnownAs)
	}
	if r.leftovers {
		fmt.Fprintln(&lines, verb, "leftovers from an earlier installation")
	} else if len(r.Addresses) == 0 {
		fmt.Fprintln(&lines, "there are no addresses to remove")
		for _, in := range before {
			agent := display.Clean(in.Agent)
			if in.UID == owner.uid { // --agent has named another agent, or another node of its cluster
				fmt.Fprintf(a.Err, "hint: to remove the addresses for %s, run: curfew addresses --remove%s%s\n",
					agent, cli.Option("agent", agent), cli.Option("user", a.Given("user")))
			} else {
				fmt.Fprintf(a.Err, "note: the user with ID %d has addresses installed for %s\n", in.UID, agent)
			}
		}
	}

	_, err := fmt.Fprint(a.Out, lines.String())
	return err
}
