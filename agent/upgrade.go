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
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/accounts/sshcerts"
	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit/forward"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/daemon/handover"
	"github.com/curfew-proxy/curfew/agent/host/rundir"
	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/agent/identity/apptoken"
	"github.com/curfew-proxy/curfew/agent/identity/saml"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/session/store"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// setUpHandover makes the part through which the proxy and the HTTP servers reach all others.
func (p *proxyProcess) setUpHandover() error {
	p.handover = handover.New(handover.Config{Version: p.version, Clock: p.clock, Log: p.log, Kernel: p.kernel,
		Settings: p.config, Table: p.table, Terminator: p.terminator, Authorizer: p.authorizer, Hub: p.hub,
		Sessions: p.registry, Policy: p.proxyPolicy(), Accounts: p.sshAccounts,
		Observer: tunnelObserver{p.observer(), &p.tunnelEnds}})
	return nil
}

// The old and the new proxy process of an upgrade send each other three states.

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
		p.log.Warn("no handover: this process keeps running", "error", err)
		p.audit.ConfigurationChanged(root, "upgrade abandoned: the new proxy process didn't take over")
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
	p.tasks.table.stop()
	p.gateway.CloseAfterRequests()
	final := func() any { return finalState{p.proxy.Retire(), p.events.All(), p.sshAccounts.Records.State()} }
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
		p.log.Error("sign-ins in progress were lost", "error", err)
	}
	state.Answers, state.AppKeys, state.Drain = p.saml.TakeAnswers(), p.appTokens.Retire(), p.fleet.Drain.Ordered()
	p.tasks.deciding.stop()
	p.tasks.cluster.stop()
	p.released = true
	if p.cluster != nil {
		err = p.cluster.Close()
	}
	p.awaitEnds(ctx) // the new process would report these ends as done
	p.tasks.store.stop()
	if err = errors.Join(err, p.store.Close()); err != nil {
		p.log.Error("not closed cleanly before the handover", "error", err)
	}
	state.Unwritten = p.store.Unwritten()
	return state
}

func (p *proxyProcess) awaitEnds(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	p.terminator.Settle(ctx)
}

// finishRetiring reports the last ends that this process has begun, and frees what it no longer needs.
func (p *proxyProcess) finishRetiring(ctx context.Context) error {
	p.awaitEnds(ctx)
	p.tasks.providers.stop()
	p.tasks.reporting.stop()
	if err := p.enforcer.Retired(); err != nil {
		return err
	}
	if wait.For(ctx, clearAfter) {
		p.table.Clear()
		debug.FreeOSMemory()
	}
	return nil
}

// providerPatience is how long an upgrade waits for the providers that the old process has reached.
const providerPatience = 5 * time.Second

// predecessor is the proxy process that this one replaces.
type predecessor struct {
	*handover.Predecessor
	link         *os.File
	offered      offeredState
	released     releasedState
	needsRestart []string // keys of the configuration that keep the values of the old process
}

// meetPredecessor gets the listeners of the old process. The node keeps its address in the cluster, because the others
// must reach it throughout.
func (p *proxyProcess) meetPredecessor() (err error) {
	old := p.old
	if old == nil {
		return nil
	}
	if old.Predecessor, err = handover.Meet(old.link, &old.offered); err != nil {
		return err
	}

	was := old.offered.Cluster
	if !sameAddress(was, p.initial.Cluster) {
		running := *p.initial.Config
		running.Cluster, old.needsRestart = was, append(old.needsRestart, "cluster")
		p.initial.Config = &running
	}
	p.initial.Join = "" // the old process has used it, and is still a member
	return nil
}

// adopt adds a part of the old table.
func (p *proxyProcess) adopt(part session.Contents) {
	for i := range part.Sessions {
		part.Sessions[i].MoveToThisBoot()
		if p.cluster != nil {
			p.cluster.Recall(&part.Sessions[i].Session)
		}
	}
	p.table.Adopt(part)
}

// reachProviders begins to contact the providers. In an upgrade it waits for them, so that sign-ins go on.
func (p *proxyProcess) reachProviders() error {
	p.tasks.providers = p.tasks.start(p.openID.Run, p.saml.Run)
	missing := func(provider identity.Provider) bool {
		return p.old != nil && !provider.Ready() && slices.Contains(p.old.offered.Providers, provider.Name())
	}
	for until := time.Now().Add(providerPatience); slices.ContainsFunc(p.providers(), missing); {
		if time.Now().After(until) {
			p.log.Warn("a provider is not ready: no one can sign in with it yet")
			break
		}
		time.Sleep(10 * time.Millisecond)
	}
	return nil
}

func (p *proxyProcess) awaitCommit() error {
	note := rundir.UpgradeNote{From: p.old.offered.Version, To: p.version, NeedsRestart: p.keptAtStart()}
	return p.old.AwaitCommit(func() error { return p.enforcer.Prepared(note.String()) }, &p.old.released)
}

// resumeState opens what the old process has released. That one still accepts connections.
func (p *proxyProcess) resumeState() error {
	p.store.Queue(p.old.released.Unwritten)
	if err := p.store.Resume(); err != nil {
		return err
	}
	if err := p.certs.Node.Reread(); err != nil {
		return err
	}
	if err := p.scim.Load(); err != nil {
		return err
	}
	state := &p.old.released
	if err := p.signIn.ResumeSignIns(state.SignIns); err != nil {
		p.log.Error("sign-ins in progress were lost", "error", err)
	}
	clear(state.SignIns)
	p.saml.ResumeAnswers(state.Answers)
	p.appTokens.Publish(state.AppKeys)
	p.fleet.Drain.Set(state.Drain)
	var err error
	p.forward, err = forward.New(auditReceivers(p.initial, p.log))
	return err
}

// takeOver takes the last changes and the connections. New connections wait until the process runs.
func (p *proxyProcess) takeOver() error {
	var state finalState
	err := p.old.TakeOver(p.handover, func(changes session.Contents) error {
		p.adoptAndStore(changes)
		if p.cluster == nil {
			return nil
		}
		return p.cluster.Resume(p.old.offered.Advertised, p.old.released.Standing) // before a local kill can need it
	}, &state)
	if err != nil {
		return err
	}
	p.proxy.ContinueAfter(state.LastConnection)
	p.events.Resume(state.Events)
	p.sshAccounts.Records.Resume(state.Certificates)
	if err := p.terminator.ApplyEarlierLocalKills(); err != nil { // the notes stay for the next start
		p.log.Error("local kills not applied: their sessions may still be active", "error", err)
	}
	detail := "upgraded from version " + p.old.offered.Version + " to " + p.version
	p.audit.Publish(api.Event{Type: api.EventReload, Detail: detail})
	p.audit.ConfigurationChanged(root, detail)
	p.log.Info("sessions taken over", "live", p.table.Count(), "connections", p.table.Connections())
	return nil
}

// adoptAndStore is adopt for changes that the old process may have made after it had closed the session file.
func (p *proxyProcess) adoptAndStore(changes session.Contents) {
	p.adopt(changes)
	for _, c := range changes.Cutoffs {
		p.store.SaveCutoffSoon(c)
	}
	for i := range changes.Sessions {
		p.store.SaveSoon(changes.Sessions[i].Session)
	}
	for _, id := range changes.Deleted {
		p.store.DeleteSoon(id)
	}
}

// reviewAdopted applies the policy of this process to the connections of the old ones, as a reload does.
func (p *proxyProcess) reviewAdopted(ctx context.Context) error {
	if p.old != nil {
		p.authorizer.ReviewAll(ctx)
	}
	return nil
}
