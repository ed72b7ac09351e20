// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// loginFlags are the flags of login.
type loginFlags struct {
	provider, fingerprint        string
	service                      string
	noBrowser, acceptNew, forget bool
	bind, watch, device          bool
	token                        tokenFlags
}

func (a *app) newLoginCmd() *cobra.Command {
	var f loginFlags
	cmd := &cobra.Command{
		Use:   "login [HOST[:PORT]]",
		Short: "Sign in to an agent with a browser or a machine token",
		Long: `Sign in to an agent in your browser. Your session gets a new key, which stays on
this machine in files that psql, redis-cli, and other programs can use. HOST
defaults to the agent you last signed in to, or the one in $` + cli.AgentEnv + `.
PORT defaults to 8443, or 443 if the agent is only available on that port. Set
$BROWSER to choose the command that opens the page.

The first time you sign in, you're asked to compare the agent's fingerprint with
the one from your administrator, unless this system already trusts the agent's
certificate.

One session works on every node of a cluster. If you already have a session in
that cluster, it's terminated along with its connections. To renew it and keep
them open, use curfew extend.

With --device, only enter a code from a sign-in that you started yourself.
Entering someone else's code signs that person in as you.

See docs/guides/clients.md and docs/guides/providers.md. For tokens, see
docs/guides/machines.md.`,
		Example: `  curfew login db.example.com
  curfew login db.example.com --fingerprint sha256:4f1c...
  curfew login --service db
  curfew login --device
  curfew login db.example.com --token-file /var/run/secrets/curfew/token --watch`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			return a.login(c.Context(), cmp.Or(strings.Join(args, ""), os.Getenv(cli.AgentEnv)), f)
		},
	}
	f.add(cmd)
	return cmd
}

func (f *loginFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.provider, "provider", "", "identity provider to use, if the agent has more than one")
	flags.StringVar(&f.fingerprint, "fingerprint", "", "the agent's expected fingerprint")
	flags.BoolVar(&f.acceptNew, "accept-new", false, "trust a new agent without asking")
	flags.BoolVar(&f.forget, "forget", false, "forget the agent's key and which server each name points to; "+
		"use with --fingerprint")
	flags.StringVar(&f.service, "service", "", "sign in the way this service requires")
	flags.BoolVar(&f.watch, "watch", false, "keep running, and sign in again when the token file changes")
	f.addForPeople(cmd)
	f.token.add(cmd)
	for _, token := range []string{"token-file", "token-env"} {
		for _, person := range []string{"provider", "no-browser", "device", "service", "bind-address"} {
			cmd.MarkFlagsMutuallyExclusive(token, person)
		}
	}
	cmd.MarkFlagsMutuallyExclusive("device", "service")
}

// addForPeople adds the flags that login and extend have in common.
func (f *loginFlags) addForPeople(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.BoolVar(&f.noBrowser, "no-browser", false, "print the URL instead of opening it")
	flags.BoolVar(&f.device, "device", false, "sign in with a code that you enter in a browser on another device")
	flags.BoolVar(&f.bind, "bind-address", false, "also allow this host's address on the agent's plain listeners")
	cmd.MarkFlagsMutuallyExclusive("device", "no-browser")
}

func (f *loginFlags) check() error {
	if f.watch && f.token.file == "" {
		return cli.Usage("--watch requires --token-file: other sign-in methods are interactive")
	}
	return f.token.check()
}

func (a *app) login(ctx context.Context, host string, f loginFlags) error {
	if err := f.check(); err != nil {
		return err
	}
	cfg, err := a.ClientConfig(host)
	if err != nil {
		return err
	}
	if host != "" {
		cfg.Agent, _ = client.FindAddress(ctx, cfg.Home, host) // ClientConfig has checked the text
	}
	cfg.Forget, cfg.Confirm = f.forget, a.confirm(cfg.Agent, f.acceptNew)
	if f.fingerprint != "" {
		fp, err := api.ParseFingerprint(f.fingerprint)
		if err != nil {
			return cli.Usage("--%w", err)
		}
		cfg.Fingerprint = &fp
	}
	var agent *client.Agent
	if f.service != "" || !client.OpenStore(cfg.Home, cfg.Agent).Known() { // programs can use its files
		agent, err = client.FindMember(ctx, cfg)
	}
	if agent != nil {
		fmt.Fprintf(a.Err, "%s is in the same cluster as %s, so one session covers both.\n", cfg.Agent, agent.Address)
	}
	if agent == nil && err == nil {
		agent, err = client.Connect(ctx, cfg)
	}
	if err != nil {
		return err
	}
	if f.token.set() {
		return a.loginWithToken(ctx, agent, f.token, f.watch)
	}
	s, err := a.loginInBrowser(ctx, agent, f)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == api.CodeUnreachable && host != "" {
		if moved, _ := client.AnsweringAddress(ctx, host); moved != cfg.Agent && strings.HasSuffix(moved.String(), ":443") {
			e.Hint = "if your administrator confirms that it moved, run `curfew login " + shell.Quote(moved.String()) + "`"
		}
	}
	if err != nil {
		return withExitCode(err)
	}
	return a.printLogin(s)
}

// loginInBrowser signs a user in with a browser, on this machine or another.
func (a *app) loginInBrowser(ctx context.Context, agent *client.Agent, f loginFlags) (api.Session, error) {
	how := a.loginConfig(agent, f)
	switch {
	case f.device:
		return client.LoginDevice(ctx, how)
	case f.service != "":
		return client.LoginForService(ctx, how, f.service)
	}
	return client.Login(ctx, how)
}

func (a *app) loginConfig(agent *client.Agent, f loginFlags) client.LoginConfig {
	cfg := client.LoginConfig{Agent: agent, Provider: f.provider, Progress: a.Err, BindAddress: f.bind}
	if !f.noBrowser {
		cfg.OpenBrowser = client.OpenBrowser
	}
	return cfg
}

func (a *app) printLogin(s api.Session) error {
	if a.JSON() {
		return a.PrintJSON(s)
	}
	fmt.Fprintf(a.Out, "signed in as %s\nyour session %s\n", display.Clean(s.Identity.Display()), limitsOf(s))
	_, err := fmt.Fprintln(a.Out, "to see how to use your services, run: curfew status")
	a.printNotice(s)
	return err
}

// printNotice prints what the agent could not do for the user, and whether a clock is wrong. The session must be new
// from the agent.
func (a *app) printNotice(s api.Session) {
	if note := clockNote(s, time.Now()); note != "" {
		fmt.Fprintf(a.Err, "note: %s\n", note)
	}
	if s.Notice != "" {
		fmt.Fprintf(a.Err, "note: %s\n", display.Clean(s.Notice))
	}
}

// confirm returns a function that asks the user about the fingerprint of a new agent, or nil if there is no terminal.
func (a *app) confirm(agent client.Address, acceptNew bool) func(api.Fingerprint) (bool, error) {
	if acceptNew {
		return func(fp api.Fingerprint) (bool, error) {
			fmt.Fprintf(a.Err, "%s is now trusted by its fingerprint: %s\n", agent, fp)
			return true, nil
		}
	}
	if info, err := os.Stdin.Stat(); err != nil || info.Mode()&os.ModeCharDevice == 0 {
		return nil
	}
	return func(fp api.Fingerprint) (bool, error) {
		fmt.Fprintf(a.Err, "This is your first sign-in to %s, and this system doesn't trust its certificate.\nIts "+
			"fingerprint is %s\nAsk your administrator for the correct one (sudo curfew status shows it on the "+
			"agent's host).\nDo they match? [yes/no] ", agent, fp)
		return cli.SaysYes(), nil
	}
}

// withExitCode gives an error of package client its exit code.
func withExitCode(err error) error {
	if e, ok := errors.AsType[interface {
		error
		ExitCode() int
	}](err); ok {
		return &cli.Hinted{Err: err, Code: e.ExitCode()}
	}
	return err
}
