// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"runtime/debug"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/identity/apptoken"
	"github.com/curfew-proxy/curfew/agent/identity/saml"
	"github.com/curfew-proxy/curfew/agent/internal/accounts/sshcerts"
	"github.com/curfew-proxy/curfew/agent/internal/daemon/handover"
	"github.com/curfew-proxy/curfew/agent/store"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// This file has the old proxy process of an upgrade, and takeover.go the new one. They send each other three states.

// offeredState is sent before the commit.
type offeredState struct {
	Version    string
	Cluster    config.Cluster // as it runs
	Advertised netip.AddrPort
	Providers  []string // that have been reached
}

// releasedState is sent when the parts have stopped that decide.
type releasedState struct {
	SignIns   []byte
	Answers   []saml.WaitingAnswer
	AppKeys   []apptoken.EarlierKey
	Standing  cluster.Standing
	Drain     *api.Drain
	Unwritten store.Unwritten
}

// finalState is sent with the connections.
type finalState struct {
	LastConnection uint64
	Events         []api.Event
	Certificates   sshcerts.State
}

const (
	// settleTimeout limits each wait for the ends that are under way. A goodbye takes a second at most.
	settleTimeout = 2 * time.Second
	// clearAfter is when a process that only relays frees the memory of its sessions. No request uses them any more.
	clearAfter = 10 * time.Second
)

// handovers offers the sessions to each new proxy process. After a commit it relays until no connection is left, and
// then stops the process.
func (p *proxyProcess) handovers(ctx context.Context) error {
	for {
		var link *os.File
		select {
		case <-ctx.Done():
			return nil
		case link = <-p.enforcer.Handovers():
		}
		commitment, err := p.handover.Offer(ctx, link, p.offer())
		if err == nil {
			return p.retire(ctx, commitment)
		}
		p.log.Warn("no handover: this process goes on", "error", err)
		p.audit.ConfigurationChanged(root, "upgrade given up: the new proxy process has not taken over")
	}
}

func (p *proxyProcess) offer() handover.Offer {
	state := offeredState{Version: p.version, Cluster: p.initial.Cluster}
	if p.cluster != nil {
		state.Advertised = p.cluster.Advertised()
	}
	for _, provider := range p.providers() {
		if provider.Ready() {
			state.Providers = append(state.Providers, provider.Name())
		}
	}
	o := handover.Offer{State: state, Listeners: p.proxy.Listeners(), Commit: p.enforcer.Retire()}
	if p.metricsSocket != nil {
		o.Listeners[metricsListener+p.initial.Metrics.String()] = p.metricsSocket
	}
	if err := p.store.CheckResumable(); err != nil {
		o.Refusal = fmt.Errorf("the session file cannot be handed over: %w: restart the agent", err)
	}
	return o
}

// retire gives everything but the connections to the new process.
func (p *proxyProcess) retire(ctx context.Context, c *handover.Commitment) error {
	defer p.tasks.cancel()
	state := p.release(ctx)
	err := cmp.Or(c.Release(state), ctx.Err()) // a process that ends has no connections to hand over
	clear(state.SignIns)
	if err != nil {
		return fmt.Errorf("hand over: %w", err)
	}
	p.tasks.stopTable()
	p.gateway.CloseAfterRequests()
	final := func() any { return finalState{p.proxy.Retire(), p.events.All(), p.sshAccounts.records.State()} }
	if err := c.Complete(final); err != nil {
		return fmt.Errorf("hand over: %w", err)
	}
	p.hub.Retire()
	p.log.Info("sessions handed over: this process only relays", "connections", p.proxy.Connections())
	p.tasks.start(p.finishRetiring)
	return p.handover.Relay(ctx)
}

// release stops the parts that change sessions or files. Connections are still accepted, and deadlines kept.
func (p *proxyProcess) release(ctx context.Context) (state releasedState) {
	if p.cluster != nil { // first, because other nodes can continue sign-ins here
		state.Standing = p.cluster.Withdraw()
	}
	var err error
	if state.SignIns, err = p.signIn.TakeSignIns(); err != nil {
		p.log.Error("sign-ins under way are lost", "error", err)
	}
	state.Answers, state.AppKeys, state.Drain = p.saml.TakeAnswers(), p.appTokens.Retire(), p.draining.get()
	p.tasks.stopDeciding()
	p.tasks.stopCluster()
	p.released = true
	if p.cluster != nil {
		err = p.cluster.Close()
	}
	p.awaitEnds(ctx) // the new process would report these ends as done
	p.tasks.stopStore()
	if err = errors.Join(err, p.store.Close()); err != nil {
		p.log.Error("not closed cleanly before the handover", "error", err)
	}
	state.Unwritten = p.store.Unwritten()
	return state
}

func (p *sessionParts) awaitEnds(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	p.terminator.Settle(ctx)
}

// finishRetiring reports the last ends that this process has begun, and frees what it no longer needs.
func (p *proxyProcess) finishRetiring(ctx context.Context) error {
	p.awaitEnds(ctx)
	p.tasks.stopProviders()
	p.tasks.stopReporting()
	if err := p.enforcer.Retired(); err != nil {
		return err
	}
	if wait.For(ctx, clearAfter) {
		p.table.Clear()
		debug.FreeOSMemory()
	}
	return nil
}
