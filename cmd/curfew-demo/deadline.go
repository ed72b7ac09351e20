// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"

	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// stopBefore is the time from the stop of the proxy process to the deadline.
const stopBefore = time.Second

// visit is a session of the user with its streams.
type visit struct {
	config   *tls.Config // with the session's key
	deadline session.Instant
	clients  *streams
}

// deadlineRound shows a websocket and streams whose session reaches its deadline.
func (p *player) deadlineRound(ctx context.Context, n int) (Result, error) {
	r := Result{Round: "a session reaches its time limit", Streams: p.Streams, Enforcement: p.mode.enforcement()}
	p.say("Round %d: %s", n, r.Round)

	v, err := p.beginVisit(ctx)
	if err != nil {
		return r, err
	}

	dial := func() (net.Conn, error) { return net.DialTimeout("tcp", p.gateway, timeout) }
	web, err := openWebsocket(ctx, v.config, dial)
	if err != nil {
		return r, err
	}
	defer web.close()
	p.say("  she also opens a websocket to wss://%s and reads: %s", webHost, web.first)

	if err := p.awaitDeadline(ctx, &r, v); err != nil {
		return r, err
	}
	if err := p.showClose(ctx, &r, web); err != nil {
		return r, err
	}
	return r, p.after(ctx, &r, v.config)
}

// hangRound shows that the deadline holds while the proxy process is stopped.
func (p *player) hangRound(ctx context.Context, n int) (Result, error) {
	r := Result{Round: "the same again, with the proxy process hung", Streams: p.Streams, Enforcement: p.mode.enforcement()}
	p.say("Round %d: %s", n, r.Round)

	v, err := p.beginVisit(ctx)
	if err != nil {
		return r, err
	}
	proxy, err := p.proxyPID()
	if err != nil {
		return r, err
	}

	if !wait.For(ctx, left(v.deadline)-stopBefore) {
		return r, ctx.Err()
	}
	if err := syscall.Kill(proxy, syscall.SIGSTOP); err != nil {
		return r, fmt.Errorf("stop the proxy process: %w", err)
	}
	p.say("  the demo freezes the process that relays them (SIGSTOP), but the kernel still has the deadline")

	err = p.awaitDeadline(ctx, &r, v)
	if err := errors.Join(err, syscall.Kill(proxy, syscall.SIGCONT)); err != nil {
		return r, err
	}
	p.say("  only now does the demo resume that process")
	return r, p.after(ctx, &r, v.config)
}

// beginVisit signs the user in, and opens her streams.
func (p *player) beginVisit(ctx context.Context) (v visit, err error) {
	id, config, err := p.signIn(ctx)
	if err != nil {
		return v, fmt.Errorf("sign in: %w", err)
	}
	v.config = config

	if v.clients, err = open(ctx, p.Streams, p.service, config); err != nil {
		return v, err
	}
	if v.deadline, err = p.deadline(ctx, id); err != nil {
		return v, err
	}

	p.say("  alice signs in, gets a %s session, and opens %d continuous TCP streams", p.Session, p.Streams)
	return v, nil
}

// awaitDeadline waits for the end of the streams, and notes and prints how they have ended.
func (p *player) awaitDeadline(ctx context.Context, r *Result, v visit) error {
	if !wait.For(ctx, left(v.deadline)) {
		return ctx.Err()
	}
	if err := p.over(ctx, v.clients); err != nil {
		return err
	}

	atClients := judge(v.clients.ends, v.deadline)
	atService := judge(p.upstream.take(), v.deadline)
	r.Before = v.clients.received()
	r.After = atClients.after + atService.after
	r.Destroyed = atService.ended
	r.Client = lateness(atClients)
	r.Upstream = lateness(atService)

	p.say("  time is up: %d of %d streams closed on both sides within %s",
		r.Destroyed, r.Streams, display.Milliseconds(max(atClients.max, atService.max)))
	p.say("  %s", p.describeData(r))
	return nil
}

func left(deadline session.Instant) time.Duration { return deadline.Sub(hostclock.Clock{}.Boot()) }

// after shows that the ended session is refused and that the user can sign in again.
func (p *player) after(ctx context.Context, r *Result, config *tls.Config) error {
	r.Refused = !p.letIn(ctx, config)
	if !p.asPromised(r) {
		return fmt.Errorf("unexpected result: %+v", *r)
	}
	ended, err := client.Status(ctx, p.alice)
	if err != nil || ended.Ended == nil {
		return fmt.Errorf("alice wasn't told that her session expired: %+v, %w", ended, err)
	}
	_, again, err := p.signIn(ctx)
	if err != nil {
		return fmt.Errorf("sign in again: %w", err)
	}
	if r.Again = p.letIn(ctx, again); !r.Again {
		return errors.New("still refused after signing in again")
	}
	p.say("  her new connections are refused until she signs in again\n")
	return p.endAll(ctx)
}

// letIn reports whether the service is reachable with a key.
func (p *player) letIn(ctx context.Context, config *tls.Config) bool {
	conn, err := (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", p.service)
	return accepted(conn, err)
}
