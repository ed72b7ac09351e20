// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"sync"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// tokenFlags select the token with which a machine signs in.
type tokenFlags struct {
	file, env, machine string
}

func (f *tokenFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.file, "token-file", "", "sign in with the token (JWT) in this file")
	flags.StringVar(&f.env, "token-env", "", "sign in with the token (JWT) in this environment variable")
	flags.StringVar(&f.machine, "machine", "", "the agent's name for the token's issuer, if it's ambiguous")
	cmd.MarkFlagsMutuallyExclusive("token-file", "token-env")
}

// set reports whether there is a token.
func (f *tokenFlags) set() bool { return f.file != "" || f.env != "" }

func (f *tokenFlags) check() error {
	if f.machine != "" && !f.set() {
		return cli.Usage("--machine requires --token-file or --token-env")
	}
	return nil
}

func (f *tokenFlags) login(agent *client.Agent) (*client.TokenLogin, error) {
	source := client.TokenEnv(f.env)
	if f.file != "" {
		source = client.TokenFile(f.file)
	}
	return client.NewTokenLogin(agent, source, f.machine)
}

// machineAgent returns the agent at which a machine is about to sign in. On a fresh CI runner, it has never seen it.
func (a *app) machineAgent(ctx context.Context, host string) (*client.Agent, error) {
	host = cmp.Or(host, os.Getenv(cli.AgentEnv))
	cfg, err := a.ClientConfig(host)
	if err != nil && host == "" {
		return nil, cli.Hint(err, "name the agent with --agent HOST or $%s", cli.AgentEnv)
	}
	if err != nil {
		return nil, err
	}
	if host == "" || client.OpenStore(cfg.Home, cfg.Agent).Known() {
		return a.UserAgent(ctx, host)
	}

	cfg.Agent, _ = client.FindAddress(ctx, cfg.Home, host) // ClientConfig has checked the text
	if member, err := client.FindMember(ctx, cfg); member != nil || err != nil {
		return member, err
	}

	// Nobody is there to compare a fingerprint, so only the system's CAs can vouch for the agent.
	agent, err := client.Connect(ctx, cfg)
	if errors.Is(err, client.ErrNotTrusted) {
		return nil, cli.Hint(err, "if your administrator confirms it, first run "+
			"`curfew login %s --fingerprint FINGERPRINT --token-file FILE`", shell.Quote(cfg.Agent.String()))
	}
	return agent, err
}

// loginWithToken signs a machine in. With watch, it keeps the machine signed in until ctx is done.
func (a *app) loginWithToken(ctx context.Context, agent *client.Agent, f tokenFlags, watch bool) error {
	login, err := f.login(agent)
	if err != nil {
		return err
	}
	if watch {
		return login.Watch(ctx, a.reportRenewal(ctx))
	}
	sess, err := login.SignIn(ctx)
	if err != nil {
		return err
	}
	return a.printLogin(sess)
}

// reportRenewal returns a function that prints each new session, and each error with its hint. JSON has one line for each session.
func (a *app) reportRenewal(ctx context.Context) func(api.Session, error) {
	enc := json.NewEncoder(a.Out)
	enc.SetEscapeHTML(false)
	return func(sess api.Session, err error) {
		switch {
		case ctx.Err() != nil: // interrupted
		case err != nil:
			a.Report(err)
		case a.JSON():
			_ = enc.Encode(sess) // the session is valid, even if nobody reads this
		default:
			fmt.Fprintf(a.Out, "signed in as %s; the session %s\n", display.Clean(sess.Identity.Display()), limitsOf(sess))
		}
	}
}

// whileSignedIn runs a function. If there is a token, it keeps the machine signed in meanwhile, and prints errors.
func (a *app) whileSignedIn(ctx context.Context, agent *client.Agent, f tokenFlags, do func(context.Context) error) error {
	if !f.set() {
		return do(ctx)
	}
	login, err := f.login(agent)
	if err != nil {
		return err
	}
	// A command can go on after a signal. Its session must last as long.
	watching, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	first, ended := make(chan struct{}), make(chan error, 1)
	signedIn := sync.OnceFunc(func() { close(first) })
	go func() {
		ended <- login.Watch(watching, func(_ api.Session, err error) {
			signedIn()
			if err != nil && watching.Err() == nil {
				a.Report(err)
			}
		})
	}()
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-first:
	}
	err = do(ctx)
	stop()
	<-ended // nil: it was signed in
	return err
}

// limitsOf returns when a user's session ends.
func limitsOf(s api.Session) cli.Limits {
	return cli.Limits{Idle: s.IdleTimeout.Duration(), Left: s.DeadlineLeft.Duration(), Deadline: s.Deadline}
}
