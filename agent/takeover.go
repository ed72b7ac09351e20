// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"os"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit/forward"
	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/agent/internal/daemon/handover"
	"github.com/curfew-proxy/curfew/agent/internal/order"
	"github.com/curfew-proxy/curfew/agent/rundir"
	"github.com/curfew-proxy/curfew/agent/session"
)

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
func (p *sessionParts) adopt(part session.Contents) {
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
	p.tasks.stopProviders = p.tasks.start(p.openID.Run, p.saml.Run)
	missing := func(provider identity.Provider) bool {
		return p.old != nil && !provider.Ready() && slices.Contains(p.old.offered.Providers, provider.Name())
	}
	for until := time.Now().Add(providerPatience); slices.ContainsFunc(p.providers(), missing); {
		if time.Now().After(until) {
			p.log.Warn("a provider is not ready: nobody can sign in there until it is")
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
	if err := p.certs.node.Reread(); err != nil {
		return err
	}
	if err := p.scim.Load(); err != nil {
		return err
	}
	state := &p.old.released
	if err := p.signIn.ResumeSignIns(state.SignIns); err != nil {
		p.log.Error("sign-ins under way are lost", "error", err)
	}
	clear(state.SignIns)
	p.saml.ResumeAnswers(state.Answers)
	p.appTokens.Publish(state.AppKeys)
	p.draining.set(state.Drain)
	var err error
	p.forward, err = forward.New(p.initial.auditReceivers(p.log))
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
	p.proxy.ContinueAfter(order.StartOfConnectionIDs(state.LastConnection))
	p.events.Resume(state.Events)
	p.sshAccounts.records.Resume(state.Certificates)
	if err := p.terminator.ApplyEarlierLocalKills(); err != nil { // the notes stay for the next start
		p.log.Error("local kills not applied: their sessions may go on", "error", err)
	}
	detail := "upgraded from version " + p.old.offered.Version + " to " + p.version
	p.audit.Publish(api.Event{Type: api.EventReload, Detail: detail})
	p.audit.ConfigurationChanged(root, detail)
	p.log.Info("sessions taken over", "live", p.table.Count(), "connections", p.table.Connections())
	return nil
}

// adoptAndStore is adopt for changes that the old process may have made after it had closed the session file.
func (p *sessionParts) adoptAndStore(changes session.Contents) {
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
