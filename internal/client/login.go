// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/curfew-proxy/curfew/agent/api"
)

// LoginConfig says how to sign in.
type LoginConfig struct {
	Agent    *Agent
	Provider string // may be empty if the agent has only one
	// OpenBrowser opens a page in a browser. Nil: the user has to open it.
	OpenBrowser func(url string) error
	Progress    io.Writer // for the user to read
	// BindAddress asks the agent to admit this host's address to its plain listeners.
	BindAddress bool

	extend  bool   // sign in with the key of the present session; see Extend
	service string // see LoginForService
}

// Login signs in with the user's browser. It makes a new key, and waits until the browser brings a one-time
// code to a listener on loopback. The store keeps the old key until the new session exists. Login returns an error if the user does not
// sign in in time, or ctx is done.
func Login(ctx context.Context, cfg LoginConfig) (api.Session, error) {
	agent, key, err := cfg.begin(ctx)
	if err != nil {
		return api.Session{}, err
	}

	lb, err := listenLoopback()
	if err != nil {
		return api.Session{}, err
	}
	defer lb.close()
	var started api.LoginStarted
	req := api.LoginRequest{Provider: cfg.Provider, Redirect: lb.url(), State: lb.state, BindAddress: cfg.BindAddress, Service: cfg.service}
	if err := agent.do(ctx, http.MethodPost, api.PathLogin, req, &started); err != nil {
		return api.Session{}, err
	}
	opened, err := cfg.show(started)
	if err != nil {
		return api.Session{}, err
	}
	if !opened || mayLackBrowser() {
		cfg.adviseRemoteShell(ctx, agent, started, lb)
	}

	waiting, cancel := context.WithTimeout(ctx, started.ExpiresIn.Duration())
	defer cancel()
	var sess api.Session
	err = lb.wait(waiting, func(code string) error {
		if err := agent.do(ctx, http.MethodPost, api.PathLoginComplete, api.LoginComplete{Code: code}, &sess); err != nil {
			return err
		}
		return agent.keep(ctx, key, sess)
	})
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		err = &api.Error{Code: api.CodeLoginInvalid,
			Message: "timed out waiting for you to sign in", Hint: "run `curfew login` again"}
	}
	return sess, err
}

// begin returns the key for the new session, and an agent with that key and the provider.
func (cfg *LoginConfig) begin(ctx context.Context) (*Agent, *Key, error) {
	key, err := cfg.key()
	if err != nil {
		return nil, nil, err
	}
	agent := cfg.Agent.withCert(key.Certificate())
	agent.direct = cfg.BindAddress // otherwise the agent would admit all users of the proxy
	agent, err = agent.atProvider(ctx, cfg.Provider)
	return agent, key, err
}

// key returns the key for the new session.
func (cfg *LoginConfig) key() (*Key, error) {
	if !cfg.extend {
		return NewKey()
	}
	cert, err := cfg.Agent.Store.LoadKey()
	if err != nil {
		return nil, err
	}
	return keyOf(cert)
}

// show opens the page for the sign-in, or prints its address.
func (cfg *LoginConfig) show(started api.LoginStarted) (opened bool, err error) {
	opened, err = cfg.Agent.OpenPage(started.URL, cfg.OpenBrowser)
	if err != nil {
		return false, err
	}
	provider := clean(started.Provider)
	if opened {
		fmt.Fprintf(cfg.Progress, "Opening your browser to sign in to %s. If it doesn't open, "+
			"visit this URL on this machine:\n\n    %s\n\n", provider, started.URL)
		return true, nil
	}
	fmt.Fprintf(cfg.Progress, "To sign in to %s, open this URL in a browser on this "+
		"machine:\n\n    %s\n\n", provider, started.URL)
	return false, nil
}

func newState() string { return rand.Text() }
