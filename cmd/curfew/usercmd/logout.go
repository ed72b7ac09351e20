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
		Short: "Sign out and close all your session's connections",
		Long: `Sign out, which terminates your session and closes all its connections. The
agent revokes the identity provider's tokens, and your key is wiped from this
machine. With --provider, your browser also signs out of the identity provider,
which may sign you out of other applications.

After a kill or a timeout, this command forgets the old session, so
curfew status no longer reports it.

The exit code is 3 if something may be left: for example, a database statement
may still be running, or a node didn't confirm the sign-out.`,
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
				fmt.Fprintln(a.Out, "the agent wiped the provider's tokens without revoking them, "+
					"because that could terminate another of your sessions")
			case out.Irrevocable:
				fmt.Fprintln(a.Out, "the identity provider can't revoke its tokens, so the agent wiped them")
			case !out.Revoked:
				fmt.Fprintln(a.Out, "the identity provider hasn't revoked its tokens yet; the agent will retry")
			}
			if provider {
				err = a.signOutAtProvider(agent, out.Provider, !noBrowser)
			}
			return cmp.Or(err, a.concludeLogout(out, "You are signed", agent), others)
		},
	}
	agentFlag(cmd, &host)
	cmd.Flags().BoolVar(&provider, "provider", false, "also sign out of the identity provider in your browser")
	cmd.Flags().BoolVar(&noBrowser, "no-browser", false, "with --provider: print the URL instead of opening it")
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
		a.Warnf("--provider requires a live session; sign out on the provider's own page instead")
	}

	if a.JSON() {
		return a.PrintJSON(api.LoggedOut{Session: ended})
	}
	_, err := fmt.Fprintf(a.Out, "Your session at %s had already ended and is now cleared from "+
		"this computer.\n", agent.Address)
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
		a.Warnf("you may still have a session at %s; sign out with `curfew logout --agent %s`",
			member.Address, shell.Quote(member.Address.String()))
		failed = a.FailedVerdict(killreport.OfError(killreport.SignOutDoubt, "no response from a node where you "+
			"have a separate session",
			"sign out of that node when it recovers, or ask an administrator to kill your sessions"))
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
		_, err := fmt.Fprintln(a.Out, "the identity provider has no sign-out page")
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
		_, err = fmt.Fprintln(a.Out, "opening your browser to sign out of the identity provider")
	default:
		_, err = fmt.Fprintf(a.Out, "to also sign out of the identity provider, "+
			"open this URL in your browser:\n\n  %s\n", page)
	}
	return err
}
