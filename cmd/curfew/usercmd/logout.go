// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

func (a *app) newLogoutCmd() *cobra.Command {
	var host string
	var provider, noBrowser bool
	cmd := &cobra.Command{
		Use:   "logout",
		Short: "End your session, and all its connections",
		Long: `End your session, and all its connections. The agent revokes the tokens from the identity
provider, and your key is wiped from this machine. With --provider, your browser also
signs out at the identity provider, and perhaps of other applications.

After a kill or a timeout, this forgets the ended session, so that curfew status no
longer reports it.

The exit code is 3 if something may be left: for example, a database statement may still
run, or a node of a cluster has not confirmed the end.`,
		Example: `  curfew logout
  curfew logout --provider`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			agent, err := a.UserAgent(c.Context(), host)
			if err != nil {
				return err
			}
			others := a.logoutOfMembers(c.Context(), agent)
			last, _ := agent.Store.LoadSession() // without one, Logout reports that
			out, err := client.Logout(c.Context(), agent, provider)
			if _, hasEnded := errors.AsType[*client.EndedError](err); hasEnded && endedOtherwise(last) {
				return cmp.Or(a.forgetSession(agent, last, provider), others)
			}
			if err != nil {
				return withExitCode(err)
			}
			if endedOtherwise(out.Session) {
				others = cmp.Or(others, agent.Store.ForgetEnded())
			}

			if a.JSON() {
				return cmp.Or(a.PrintJSON(out), a.concludeLogout(out, "You are signed", agent), others)
			}
			switch {
			case out.Shared:
				fmt.Fprintln(a.Out, "the agent has wiped the provider's tokens, and not revoked them: "+
					"that could end another session of yours")
			case out.Irrevocable:
				fmt.Fprintln(a.Out, "the identity provider cannot revoke its tokens; the agent has wiped them")
			case !out.Revoked:
				fmt.Fprintln(a.Out, "the identity provider has not revoked its tokens yet; the agent tries again")
			}
			if provider {
				err = a.signOutAtProvider(agent, out.Provider, !noBrowser)
			}
			return cmp.Or(err, a.concludeLogout(out, "You are signed", agent), others)
		},
	}
	agentFlag(cmd, &host)
	cmd.Flags().BoolVar(&provider, "provider", false, "sign out at the identity provider, too, in your browser")
	cmd.Flags().BoolVar(&noBrowser, "no-browser", false, "with --provider: print the page's address instead of opening it")
	return cmd
}

// endedOtherwise reports whether a session has ended, but not by a sign-out. A sign-out stays on record, so that a second
// logout cannot look like the success of an incomplete one.
func endedOtherwise(s api.Session) bool {
	return s.Ended != nil && s.Ended.Reason != session.ReasonLogout
}

// forgetSession is the logout of an ended session, whose key is wiped already.
func (a *app) forgetSession(agent *client.Agent, ended api.Session, atProvider bool) error {
	if err := agent.Store.ForgetEnded(); err != nil {
		return err
	}
	if atProvider {
		a.Warnf("--provider needs a live session; sign out on the provider's own page")
	}

	if a.JSON() {
		return a.PrintJSON(api.LoggedOut{Session: ended})
	}
	_, err := fmt.Fprintf(a.Out, "Your session at %s had already ended. This computer has now forgotten it.\n", agent.Address)
	return err
}

// concludeLogout shows the verdict on the sign-out at one agent. It begins with the given words.
func (a *app) concludeLogout(out api.LoggedOut, signed string, agent *client.Agent) error {
	done := fmt.Sprintf("%s out of %s", signed, agent.Address)
	words := killreport.VerdictText{Done: done, Doubt: killreport.SignOutDoubt, Partial: done}
	return a.ShowVerdict(killreport.Of(out.Judged(), words))
}

// logoutOfMembers ends the separate sessions that the user has at other members of the agent's cluster.
func (a *app) logoutOfMembers(ctx context.Context, agent *client.Agent) (failed error) {
	members, unsure := agent.OtherSessions(ctx)
	for _, member := range unsure {
		a.Warnf("you may still have a session at %s; end it with `curfew logout --agent %s`",
			member.Address, shell.Quote(member.Address.String()))
		failed = a.FailedVerdict(killreport.OfError(killreport.SignOutDoubt, "a node with a separate session has not answered",
			"sign out there when it is back, or ask an operator to kill your sessions"))
	}
	for _, member := range members {
		out, err := client.Logout(ctx, member, false)
		if err == nil {
			err = a.concludeLogout(out, "also signed", member)
		}
		failed = cmp.Or(failed, err)
	}
	return failed
}

// signOutAtProvider opens the page that signs the user out at the provider, or prints its address.
func (a *app) signOutAtProvider(agent *client.Agent, page string, open bool) error {
	if page == "" {
		_, err := fmt.Fprintln(a.Out, "the identity provider has no page for signing out")
		return err
	}
	var browser func(string) error
	if open {
		browser = client.OpenBrowser
	}
	opened, err := agent.OpenPage(page, browser)
	switch {
	case err != nil:
		return err
	case opened:
		_, err = fmt.Fprintln(a.Out, "your browser signs out at the identity provider")
	default:
		_, err = fmt.Fprintf(a.Out, "to sign out at the identity provider, too, open this in your browser:\n\n  %s\n", page)
	}
	return err
}
