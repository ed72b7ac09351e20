// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package connector implements the program that dials out to a cluster's nodes and connects them to local servers. It
// has no privileges, sessions, or policy, and doesn't accept connections from users. Package dialout defines the
// protocol.
//
//	identity.go   its key and certificate, and their file
//	enrol.go      joining and renewing
//	copy.go       keeps a clone of its host from using the key
//	greet.go      the handshake with a node
//	members.go    which nodes it dials
//	member.go     dials one node, with retries
//	spare.go      an idle connection that waits at a node
//	ready.go      tells a service manager whether it is connected
//	upstreams.go  the servers that it may reach
//	logins.go     has the processes of SSH logins tracked and killed
//	relay.go      one user's connection; resets.go detects when its session ends
//	memberconn.go copies its payload
//	stop.go       graceful shutdown
package connector

import (
	"context"
	cryptorand "crypto/rand"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// Config configures a connector.
type Config struct {
	Dir   string   // for its state
	Token string   // may be empty after the first start
	Name  string   // for a token with a pattern; empty: the first label of the host's name
	Allow []string // the upstreams that members may ask for
	Log   *slog.Logger

	Logins Logins // nil: the host doesn't track processes

	Version string // of the program, which members show to operators
	Ready   string // the host:port of /readyz; empty: none
}

// connector is one running connector.
type connector struct {
	log       *slog.Logger
	version   string
	process   string // see dialout.Hello.Process
	home      *home
	isCopy    atomic.Bool // see stopDialsIfConfirmed
	identity  *identity
	upstreams *upstreams
	resets    *resets
	stopper   *stopper
	logins    Logins

	ctx  context.Context // done when the connector has stopped or failed
	fail context.CancelCauseFunc
	work sync.WaitGroup

	mu      sync.Mutex
	members map[string]*member   // by ID
	warned  map[string]time.Time // by the text of a warning
}

// Run joins the cluster if need be, and serves until ctx is done. It then resets all connections. It returns an error if
// it cannot join or is refused for good, and otherwise keeps trying.
func Run(ctx context.Context, cfg Config) error {
	err := run(ctx, cfg)
	if errors.Is(err, errFoundCopy) {
		return run(ctx, cfg) // it joins under a name of its own, or says why not
	}
	return err
}

func run(ctx context.Context, cfg Config) error {
	identity, err := openIdentity(cfg.Dir)
	if err != nil {
		return err
	}
	defer identity.close()
	c := &connector{log: cfg.Log, identity: identity, upstreams: newUpstreams(cfg.Allow), stopper: newStopper(),
		members: map[string]*member{}, warned: map[string]time.Time{}, version: cfg.Version,
		process: cryptorand.Text(), logins: cfg.Logins}
	if c.home, err = readHome(identity.dir); err != nil {
		return err
	}
	if c.resets, err = newResets(); err != nil {
		return err
	}
	c.ctx, c.fail = context.WithCancelCause(context.WithoutCancel(ctx))
	defer context.AfterFunc(ctx, func() {
		c.stopper.stop()
		c.fail(nil)
	})()
	c.work.Go(func() { c.resets.run(c.ctx) })
	if err := c.serveReadiness(cfg.Ready); err != nil {
		c.fail(err)
	} else if err := c.enrol(cfg.Token, cfg.Name); err != nil {
		c.fail(err)
	} else {
		c.work.Go(c.findMembers)
		c.work.Go(c.checkMembers)
		c.work.Go(c.renew)
	}
	c.work.Wait()
	if err := context.Cause(c.ctx); err != context.Canceled {
		return err
	}
	return nil
}

// warn logs a failure that can repeat: as a warning once a minute, and otherwise for debugging.
func (c *connector) warn(text string, err error, attrs ...any) {
	c.mu.Lock()
	due := time.Since(c.warned[text]) > time.Minute
	if due {
		c.warned[text] = time.Now()
	}
	c.mu.Unlock()
	level := slog.LevelDebug
	if due && c.ctx.Err() == nil {
		level = slog.LevelWarn
	}
	if e, ok := errors.AsType[*api.Error](err); ok {
		attrs = append(attrs, "hint", e.Hint)
	}
	c.log.Log(c.ctx, level, text, append(attrs, "error", err)...)
}

// Limits of the pause after a failure.
const (
	minBackoff = 200 * time.Millisecond
	maxBackoff = 5 * time.Second
)

func longer(backoff time.Duration) time.Duration { return min(max(2*backoff, minBackoff), maxBackoff) }

// pause waits for a random time up to limit, so that many connectors do not act at once. It returns false if ctx is done.
func pause(ctx context.Context, limit time.Duration) bool {
	wait.For(ctx, rand.N(limit+1))
	return ctx.Err() == nil
}
