// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Serve connects each connection from the listeners with the service. If the user signs in again, new connections use
// that session. It returns an *EndedError when the session has ended without another one in its place. It closes the
// listeners, and waits for the connections. It serves only this user, unless AllowOtherUsers is set.
//
// When ctx is done, connections that their programs have closed get ten more seconds to deliver their data. Serve then
// returns nil or ErrUndelivered.
func (t *Tunnel) Serve(ctx context.Context, listeners ...net.Listener) error {
	if t.lasting {
		return t.serveLasting(ctx, listeners)
	}

	d := &delivery{stopping: ctx}
	port := t.newPort(d, ctx.Done(), listeners)
	defer context.AfterFunc(ctx, port.drain)()

	lingering, cancel := linger(ctx)
	defer cancel()
	if err := port.serveUntilEnded(lingering); err != nil {
		return err
	}
	return d.undelivered(t.service)
}

// tunnelPort is the port of `curfew connect`. It closes when the user has no session left. But under a command it stays
// open, if its protocol has words for a refusal. Helm and stern retry a closed port, and give up at a refusal. A job
// that tries again goes on after the next sign-in.
type tunnelPort struct {
	*localPort
	tunnel *Tunnel
	person api.Session // at the start

	ctx   context.Context // of serveUntilEnded
	stop  func()
	ended atomic.Pointer[EndedError] // the first end that the caller must learn
	cut   atomic.Pointer[api.Error]  // the first one that isCutOnPurpose
	told  sync.Once                  // of the end

	mu     sync.Mutex // guards latest
	latest *Agent     // with the person's last key
}

func (t *Tunnel) newPort(d *delivery, ended <-chan struct{}, listeners []net.Listener) *tunnelPort {
	p := &tunnelPort{tunnel: t, latest: t.agent}
	p.person, _ = t.agent.Store.LoadSession() // without it, no later sign-in is the same person's

	cfg := portConfig{agent: t.agent, owner: p, delivery: d, allowOthers: t.AllowOtherUsers, input: t.input,
		inUse: new(servicesInUse)}
	p.localPort = newLocalPort(cfg, t.settings, ended, listeners)
	return p
}

// serveUntilEnded is localPort.serve. It returns an *EndedError if the end of a session has closed the port, or has
// cut a connection of a command.
func (p *tunnelPort) serveUntilEnded(ctx context.Context) error {
	p.ctx, p.stop = context.WithCancel(ctx)
	defer p.stop()

	err := p.serve(p.ctx)
	if ended := p.ended.Load(); ended != nil {
		return ended
	}
	return err
}

// current returns the agent with the key of the person's last sign-in. Another person's sign-in does not count: a job
// must not go on under another name.
func (p *tunnelPort) current() *Agent {
	stored := p.agent.Store.certificate()

	p.mu.Lock()
	latest := p.latest
	p.mu.Unlock()
	if stored == nil || bytes.Equal(stored, latest.cert.Certificate[0]) {
		return latest
	}

	defer p.agent.Store.lockKey()() // a sign-in writes the key and the session one after the other
	signedIn, err := p.agent.SignedIn()
	now, _ := p.agent.Store.LoadSession()
	samePerson := now.Identity.Issuer == p.person.Identity.Issuer && now.Identity.Subject == p.person.Identity.Subject
	if err != nil || !samePerson {
		return latest
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.latest = signedIn
	return signedIn
}

func (p *tunnelPort) signedIn() (*Agent, error) { return p.current(), nil }

func (p *tunnelPort) report(used *Agent, err error) {
	ended, isEnd := errors.AsType[*EndedError](err)
	isOver := isEnd && bytes.Equal(used.cert.Certificate[0], p.current().cert.Certificate[0])
	hasCommand := p.delivery.commandEnded != nil
	if isOver || isEnd && hasCommand {
		p.ended.CompareAndSwap(nil, ended)
	}

	if why, ok := errors.AsType[*api.Error](err); ok && used != nil && isCutOnPurpose(why) {
		p.cut.CompareAndSwap(nil, why)
	}

	switch {
	case err == nil:
	case isOver && hasCommand && programsFor(p.tunnel.settings.Protocol).refuse != nil:
		p.tellEnd(ended)
	case isOver:
		p.stop()
	case hasHappened(p.delivery.stopping): // Serve returns a loss
	case isEnd: // the user has signed in again, so the hint would be wrong
		p.tunnel.tell("a connection to " + p.tunnel.service + " closed when your previous session ended")
	case !errors.Is(err, p.ctx.Err()): // a command can end before the reason is known
		p.tunnel.say(err)
	}
}

// tellEnd tells the user of the end, once.
func (p *tunnelPort) tellEnd(ended *EndedError) { p.told.Do(func() { p.tunnel.say(ended) }) }

// isCutOnPurpose reports whether a rule, a grant or an operator has ended a connection. After other ends, such as a
// restart of the agent, a command can connect again and succeed.
func isCutOnPurpose(why *api.Error) bool {
	return why.Code == api.CodeForbidden || why.Code == api.CodeStepUp
}
