// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/agent/kill/scim"
	"github.com/curfew-proxy/curfew/internal/net/bearer"
	"github.com/curfew-proxy/curfew/internal/util/counter"
)

// Config of a Signals. Package config has checked the transmitters, provisioners and webhooks.
type Config struct {
	Transmitters []Transmitter
	Provisioners []Provisioner
	Webhooks     []Webhook

	Sessions Sessions
	Log      *slog.Logger
	Counts   *counter.Set     // the events are in outcomes.go
	Now      func() time.Time // the wall clock; default: time.Now
	// Orders carries out webhooks and deactivations.
	Orders kill.Doer
	// SCIM keeps provisioned users and their locks. Without it, users are only in memory, and there are no locks.
	SCIM *scim.Service
	// Before is the Signals that this one replaces, or nil. Events that it has received are not received again.
	Before *Signals
}

// Signals receives messages that end sessions. It is an http.Handler for Paths, and must be served over TLS, because senders use
// bearer tokens. It is safe for concurrent use.
type Signals struct {
	cfg          Config
	receivers    map[string]*receiver
	provisioners map[string]*provisioner
	hooks        []hook
	checkers     struct{ push, scim, kill tokenChecker } // each has limits of its own
	mux          *http.ServeMux
}

// Paths returns the paths that Signals serves. A path that ends in a slash includes everything below it.
func Paths() []string { return []string{api.PathSignals, api.PathKill, api.PathSCIM} }

// New returns a Signals.
func New(c Config) (*Signals, error) {
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.SCIM == nil && c.Before != nil {
		c.SCIM = c.Before.cfg.SCIM
	} else if c.SCIM == nil {
		c.SCIM = scim.InMemory(c.Now, c.Log)
	}
	s := &Signals{cfg: c, receivers: map[string]*receiver{}, provisioners: map[string]*provisioner{}, mux: http.NewServeMux()}
	s.checkers.push.now, s.checkers.scim.now, s.checkers.kill.now = c.Now, c.Now, c.Now
	for _, t := range c.Transmitters {
		if err := s.addTransmitter(t); err != nil {
			return nil, fmt.Errorf("transmitter %s: %w", t.Name, err)
		}
	}
	for _, p := range c.Provisioners {
		s.addProvisioner(p)
	}
	for _, w := range c.Webhooks {
		if err := s.addHook(w); err != nil {
			return nil, fmt.Errorf("webhook %s: %w", w.Name, err)
		}
	}
	s.cfg.Before = nil // otherwise no old one could be freed
	s.mux.HandleFunc("POST "+api.PathSignals+"{name}", s.push)
	s.mux.HandleFunc("POST "+api.PathKill, s.kill)
	s.mux.HandleFunc(api.PathSCIM+"{name}/", s.scim)
	return s, nil
}

func (s *Signals) addTransmitter(t Transmitter) error {
	r, err := newReceiver(t, &s.cfg)
	if err != nil {
		return err
	}
	if b := s.cfg.Before; b != nil && b.receivers[t.Name] != nil && b.receivers[t.Name].cfg.Issuer == t.Issuer {
		r.seen = b.receivers[t.Name].seen.keepFor(r.seen.keep)
	}
	s.receivers[t.Name] = r
	return nil
}

// addHook returns an error if two webhooks have the same token.
func (s *Signals) addHook(w Webhook) error {
	for _, token := range w.Tokens {
		if h := s.hookOf(token); h != nil {
			return fmt.Errorf("tokens: webhook %s has the same token", h.cfg.Name)
		}
	}
	s.hooks = append(s.hooks, hook{w, bearer.NewSecrets(w.Tokens)})
	return nil
}

// ServeHTTP implements http.Handler.
func (s *Signals) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	if r.TLS == nil { // a bug: anybody could read the tokens
		writeError(w, http.StatusForbidden, api.CodeForbidden, "this endpoint requires TLS")
		return
	}
	s.mux.ServeHTTP(w, r)
}

// Run polls the transmitters that have a PollURL, until ctx is done. It returns nil. If several nodes of a cluster poll, an event can
// be handled several times.
func (s *Signals) Run(ctx context.Context) error {
	var group sync.WaitGroup
	for _, r := range s.receivers {
		if r.cfg.PollURL != "" {
			group.Go(func() { newPoller(r).run(ctx) })
		}
	}
	group.Wait()
	<-ctx.Done()
	return nil
}
