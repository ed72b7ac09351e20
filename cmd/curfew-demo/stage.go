// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"os"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/demo/demoprovider"
	"github.com/curfew-proxy/curfew/internal/session"
)

// These are the names of the demo's user and service.
const (
	user    = "alice"
	service = "stream"
)

// instance is the name of the demo's agent. It is random, so that several demos can run on one machine.
var instance = "curfew-demo-" + strings.ToLower(rand.Text()[:4])

// stage has an OpenID provider, a stream service, a web application, and a real agent in front of them.
type stage struct {
	gateway  string // host:port
	service  string // host:port
	upstream *upstream
	web      *webApp
	idp      *demoprovider.Provider
	alice    *client.Agent // the agent as the user's client knows it, after signIn
	*agent
}

// build creates everything except the agent.
func build(program string, m mode, sessionTime time.Duration) (_ *stage, err error) {
	s := &stage{}
	dir, err := newDir()
	if err != nil {
		return nil, err
	}
	s.agent = newAgent(program, dir, m)
	if s.upstream, err = newUpstream(nil, "127.0.0.1"); err != nil {
		return nil, err
	}
	if s.web, err = newWebApp(nil, "127.0.0.1"); err != nil {
		return nil, err
	}
	ports, err := freePorts(2)
	if err != nil {
		return nil, err
	}
	s.gateway, s.service = ports[0], ports[1]
	s.idp, err = demoprovider.Listen(demoprovider.Config{
		ClientID: "curfew", ClientSecret: "demo", RedirectURL: "https://" + s.gateway + "/callback/demo",
		Users: []demoprovider.User{{Name: user, Full: "Alice", Email: "alice@example.com", Groups: []string{"demo"}}},
	})
	if err != nil {
		return nil, err
	}
	return s, s.configure(sessionTime)
}

func (s *stage) configure(sessionTime time.Duration) error {
	config := fmt.Sprintf(`sessions: {absolute_timeout: %s}
providers:
  - {name: demo, issuer: %q, client_id: curfew, client_secret_file: %s}
services:
  - {name: %s, listen: [%q], upstream: %q, allow: '"demo" in identity.groups'}
`, sessionTime, s.idp.Issuer(), s.path("secret"), service, s.service, s.upstream.addr())
	config += s.web.service(`"demo" in identity.groups`)

	return errors.Join(os.WriteFile(s.path("secret"), []byte("demo"), 0o600), s.agent.configure(instance, s.gateway, config))
}

// start starts the agent and waits until it is ready and has reached the provider.
func (s *stage) start(ctx context.Context) error { return s.agent.start(ctx, nil) }

// tearDown stops the agent and deletes all files.
func (s *stage) tearDown() error {
	return errors.Join(s.agent.stop(), os.RemoveAll(s.dir))
}

// signIn signs in with the real client and a simulated browser. It returns the session and its key.
func (s *stage) signIn(ctx context.Context) (session.ID, *tls.Config, error) {
	address, err := client.ParseAddress(s.gateway)
	if err != nil {
		return session.ID{}, nil, err
	}
	agent, err := client.Connect(ctx, client.Config{Home: s.path("home"), Agent: address, Confirm: func(api.Fingerprint) (bool, error) { return true, nil }})
	if err != nil {
		return session.ID{}, nil, err
	}
	s.alice = agent
	browser, roots, err := browser(agent.Store)
	if err != nil {
		return session.ID{}, nil, err
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	made, err := client.Login(ctx, client.LoginConfig{Agent: agent, Progress: discard{}, OpenBrowser: func(page string) error {
		go func() {
			if err := s.idp.SignIn(ctx, browser, page, user); err != nil {
				stop(err)
			}
		}()
		return nil
	}})
	if err != nil {
		return session.ID{}, nil, errors.Join(err, context.Cause(ctx))
	}
	key, err := agent.Store.LoadKey()
	return made.ID, &tls.Config{Certificates: []tls.Certificate{key}, RootCAs: roots, MinVersion: tls.VersionTLS13}, err
}

type discard struct{}

func (discard) Write(b []byte) (int, error) { return len(b), nil }

// browser returns a client that keeps cookies and trusts the agent's authority from the user's store.
func browser(store *client.Store) (*http.Client, *x509.CertPool, error) {
	pem, err := os.ReadFile(store.Path(client.CAFile))
	if err != nil {
		return nil, nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return nil, nil, errors.New("the agent's certificate cannot be read")
	}
	jar, err := cookiejar.New(nil)
	if err != nil {
		return nil, nil, err
	}
	return &http.Client{Jar: jar, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}, roots, nil
}

// deadline reads the session's deadline from the kernel's map. Without that map, it asks the agent.
func (s *stage) deadline(ctx context.Context, id session.ID) (session.Instant, error) {
	if !s.mode.inKernel() {
		status, err := client.Status(ctx, s.alice)
		return hostclock.Clock{}.Boot().Add(time.Until(status.Deadline)), err
	}

	pinned, err := bpf.OpenPinned(instance)
	if err != nil {
		return 0, err
	}
	defer func() { _ = pinned.Close() }() // only descriptors
	sessions, err := pinned.Sessions()
	if err != nil {
		return 0, err
	}
	for _, known := range sessions {
		if known.Label.Session == id {
			return known.Deadline, nil
		}
	}
	return 0, fmt.Errorf("session %s is not in the kernel map", id.Short())
}
