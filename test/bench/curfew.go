// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/agent/host/memory"
	"github.com/curfew-proxy/curfew/internal/demo/demoprovider"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
)

const (
	user    = "bench"
	service = "bench"
	// auditDelay is longer than the agent keeps the records of connections before it writes and syncs them.
	auditDelay = 300 * time.Millisecond
)

// agent is a way to run the real agent. It has a provider, and the default audit trail and log.
type agent struct {
	enforcement string
	program     string   // empty: that of the setup
	env         []string // more variables
}

// start starts the agent, and signs in. Each connection belongs to a session with an absolute and an idle timeout.
func (a agent) start(ctx context.Context, s setup, t *target) error {
	s.program = cmp.Or(a.program, s.program)
	addrs, err := freeAddrs(3)
	if err != nil {
		return err
	}
	gateway := addrs[0]
	t.addr, t.defers = addrs[1], auditDelay
	issuer, err := startProvider(ctx, addrs[2], gateway, t)
	if err != nil {
		return err
	}
	file, err := a.configure(s, gateway, t.addr, issuer)
	if err != nil {
		return err
	}
	cmd := exec.Command(s.program, "agent", "--config", file)
	cmd.Env = append(os.Environ(), a.env...)
	p, err := t.launch(ctx, s.dir, cmd)
	if err != nil {
		return err
	}
	t.ending = endingOfCurfew(s, p)
	operator := control.NewClient(filepath.Join(s.dir, "run", "control.sock"))
	if s.connector { // connectors need a cluster
		found := func() error {
			_, err := operator.ChangeCluster(ctx, api.ClusterChange{Init: true})
			return err
		}
		if err := p.waitFor(ctx, found); err != nil {
			return err
		}
	}
	if err := p.waitFor(ctx, func() error { return checkReady(ctx, operator) }); err != nil {
		return err
	}
	if err := checkWipesTokens(p.cmd.Process.Pid); err != nil {
		return err
	}
	if s.connector {
		t.addr = gateway
		if err := startConnector(ctx, s, operator, t); err != nil {
			return err
		}
	}
	switch {
	case s.tunnel:
		return startUp(ctx, s, gateway, t)
	case s.protocol == "http":
		t.cookie, err = signInBrowser(ctx, t.addr)
	default:
		_, err = operator.CreateSession(ctx, api.CreateSessionRequest{Subject: user, Key: session.KeyOf(s.pki.client.Leaf),
			TTL: api.Seconds(time.Hour), Idle: api.Seconds(30 * time.Minute)})
	}
	return err
}

// configure writes the configuration, and returns its path.
func (a agent) configure(s setup, gateway, addr, issuer string) (string, error) {
	more := ""
	if s.protocol == "http" {
		more = ", host: " + webHost
	}
	if s.accountAddr != "" {
		more = ", " + upstreamTLS(s)
	}
	way, forWay := s.wayToUpstream(addr)
	config := fmt.Sprintf(`name: curfew-bench-%d
listen: [%[2]q]
url: https://%[2]s
state: %[3]s/state
run: %[3]s/run
user: nobody
enforcement: %s
sessions: {connections: 16000}
limits: {unauthenticated: 1024, unauthenticated_per_source: 1024, drain_timeout: 100ms}
providers:
  - {name: bench, issuer: %q, client_id: curfew, client_secret_file: secret}
services:
  - {name: %s, protocol: %s, %s, upstream: %q, allow: 'true'%s}
`, os.Getpid(), gateway, s.dir, a.enforcement, issuer, service, s.protocol, way, s.upstream, more)
	if s.accountAddr != "" {
		config += accountService(s)
	}
	config += forWay
	if !s.tunnel { // curfew up trusts the certificate that the agent makes
		config += fmt.Sprintf("tls: {certificate: %s, key: %s}\n", s.pki.serverCert, s.pki.serverKey)
	}
	file := filepath.Join(s.dir, "curfew.yaml")
	return file, errors.Join(os.WriteFile(file, []byte(config), 0o600),
		os.WriteFile(filepath.Join(s.dir, "secret"), []byte(clientSecret), 0o600))
}

const clientSecret = "bench"

// startProvider runs an OpenID provider at addr until the target stops, and returns its issuer.
func startProvider(ctx context.Context, addr, gateway string, t *target) (string, error) {
	idp, err := demoprovider.Listen(demoprovider.Config{
		Listen: addr, ClientID: "curfew", ClientSecret: clientSecret, RedirectURL: "https://" + gateway + "/callback/bench",
		Users: []demoprovider.User{{Name: user, Full: "Bench Mark", Email: "bench@example.com", Groups: []string{"staff"}}},
	})
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { _ = idp.Run(ctx) }) // the agent reports a provider that does not answer
	t.cleanups = append(t.cleanups, func() { cancel(); running.Wait() })
	return idp.Issuer(), nil
}

// checkReady returns nil if the agent serves, and has reached its provider.
func checkReady(ctx context.Context, operator *control.Client) error {
	status, err := operator.Status(ctx)
	// The agent sends only its own certificate, as the peers do, and reports that it lacks the root.
	// The subject "no gate" reports that it has none.
	problems := slices.DeleteFunc(status.Problems, func(p api.Problem) bool {
		return p.About == "certificate" || p.About == "enforcement" && status.Enforcement != api.EnforcesInKernel
	})
	if err == nil && (!status.Ready || len(problems) > 0) {
		err = fmt.Errorf("problems: %v", problems)
	}
	return err
}

// checkWipesTokens returns nil if the agent's proxy process has the runtime settings that wipe tokens. They cost CPU
// time, and every agent with a provider has them.
func checkWipesTokens(pid int) error {
	for _, child := range family(pid)[1:] {
		environ, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", child))
		if err != nil {
			return err
		}
		for variable := range strings.SplitSeq(string(environ), "\x00") {
			if strings.HasPrefix(variable, "GODEBUG=") && strings.Contains(variable, memory.Settings) {
				return nil
			}
		}
	}
	return fmt.Errorf("the proxy process runs without GODEBUG=%s", memory.Settings)
}

// buildCurfew builds the program of this source tree.
func buildCurfew(ctx context.Context, dir string) (string, error) {
	path := filepath.Join(dir, "curfew")
	cmd := exec.CommandContext(ctx, "go", "build", "-trimpath", "-o", path, "github.com/curfew-proxy/curfew/cmd/curfew")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOTMPDIR="+dir)
	return path, kit.Outside(func() error { // it may have to download modules
		_, err := output(cmd)
		return err
	})
}
