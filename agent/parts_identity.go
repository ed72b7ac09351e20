// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"cmp"
	"errors"

	"github.com/curfew-proxy/curfew/agent/accounts/sshcerts"
	"github.com/curfew-proxy/curfew/agent/authz/sshaccounts"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/cluster/replication"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/health"
	"github.com/curfew-proxy/curfew/agent/host/memory"
	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/agent/identity/apptoken"
	"github.com/curfew-proxy/curfew/agent/identity/machine"
	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/agent/identity/registry"
	"github.com/curfew-proxy/curfew/agent/identity/saml"
	"github.com/curfew-proxy/curfew/agent/identity/tokenstore"
	"github.com/curfew-proxy/curfew/internal/session"
)

func (p *proxyProcess) setUpSignIn() (err error) {
	if err := p.certs.OpenGateway(); err != nil {
		return err
	}
	if p.openID, err = openid.NewProviders(openIDProviders(p.initial, p.initial.URL), p.table, p.log); err != nil {
		return err
	}
	if p.saml, err = saml.NewProviders(samlProviders(p.initial, p.initial.URL), p.log); err != nil {
		return err
	}
	issuers, err := machineIssuers(p.initial)
	if err != nil {
		return err
	}
	p.registry = registry.New(registry.Config{Table: p.table, Clock: p.clock, Settings: p.currentRegistrySettings,
		Cluster: registryCluster{p}, Policy: p.authorizer, Created: p.audit.SessionCreated})

	people := &people{Table: p.table, cluster: p.cluster}
	p.wiper, p.tokensLoaded = memory.NewWiper(p.closeIdle), make(chan struct{})
	p.tokens, err = tokenstore.New(tokenstore.Config{Providers: p.openID, Find: p.findProvider, Sessions: p.registry,
		Refreshes: p.registry, People: people, Disk: p.store, Key: p.initial.TokenKey,
		Log: p.log, Counts: &p.metrics.Logins, OnWipe: p.wiper.TokensDropped})
	if err != nil {
		return err
	}
	p.machines, err = machine.New(machine.Config{Issuers: issuers, Sessions: p.registry, Log: p.log,
		Counts: &p.metrics.Logins, Refused: p.audit.SignInRefused})
	if err != nil {
		return err
	}
	if p.appTokens, err = apptoken.New(p.initial.URL, p.clock.Wall); err != nil {
		return err
	}
	p.sshAccounts = &sshaccounts.Issuer{Settings: p.config, Log: p.log, Signer: p.signer, Authorizer: p.authorizer,
		Admit: p.cluster.Admit,
		Records: sshcerts.New(sshcerts.Config{
			Ledger: p.authorizer.SSHLedger(), Clock: p.clock, Fanout: p.fanout, HadSessions: p.table.Count() > 0,
			Replicas: func(service string) []roster.ID { return p.fleet.Get().OtherReplicas(service) },
		})}

	lost := p.newLostTunnels()
	p.signIn = identity.New(identity.Config{Name: p.initial.Name, Version: p.version, NodeTag: p.cluster.NodeTag(),
		Settings: p.config, Clock: p.clock, Log: p.log, Counts: &p.metrics.Logins,
		Providers: p.providers, Machines: p.machines, Tokens: p.tokens,
		Table: p.table, Sessions: p.registry, Services: p.registry, Ends: p.registry,
		Orders: p.orders, Cluster: p.fleet, Access: access{p, lost}, Recorder: p.audit})
	people.signIn = p.signIn

	p.revalidation = &health.Revalidation{Settings: p.config, Table: p.table, OpenID: p.openID, SignIn: p.signIn,
		Catalog: p.fleet.Source}
	return nil
}

// registryCluster implements registry.Cluster.
type registryCluster struct{ p *proxyProcess }

func (c registryCluster) Find(key session.Key) bool { return c.p.cluster.Find(key) }

func (c registryCluster) Ready() error {
	return errors.Join(c.p.terminator.ApplyLocalKills(), c.p.cluster.Ready())
}

// CheckSize also counts a member that is off, because it will ask for all sessions.
func (c registryCluster) CheckSize(s *session.Session) error {
	if len(c.p.fanout.Members.Others()) == 0 {
		return nil
	}
	return replication.CheckSize(s)
}

// defaultMaxPerUser is far above the pods of one service account.
const defaultMaxPerUser = 10_000

func (p *proxyProcess) currentRegistrySettings() registry.Settings {
	c := p.config.Load()
	s := registrySettings(c, p.clock.Wall())
	s.Max = p.initial.Sessions.Max
	s.MaxPerUser = cmp.Or(c.Sessions.MaxPerUser, min(defaultMaxPerUser, (s.Max+1)/2))
	return s
}

// providers returns the configured providers of all protocols.
func (p *proxyProcess) providers() (list []identity.Provider) {
	for _, provider := range p.openID.All() {
		list = append(list, provider)
	}
	for _, provider := range p.saml.All() {
		list = append(list, provider)
	}
	return list
}

func (p *proxyProcess) findProvider(want openid.Registration) tokenstore.Provider {
	for _, provider := range p.providers() {
		if provider.Registration() == want {
			return provider
		}
	}
	return nil
}

// people implements tokenstore.People.
type people struct {
	*session.Table
	cluster *cluster.Node
	signIn  *identity.Handler
}

func (p *people) AwaitsKey() bool                         { return p.cluster.AwaitsKey() }
func (p *people) SignInsAt() map[tokenstore.Provider]bool { return p.signIn.SignInsAt() }

func (p *people) Unseen(issuer, subject string) (signingIn, silentNode bool) {
	return p.signIn.SigningIn(issuer, subject), p.cluster.Ready() != nil || len(p.cluster.Silent()) > 0
}

// closeIdle closes unused connections to providers and policy engines.
func (p *proxyProcess) closeIdle() {
	p.authorizer.CloseIdle()
	for _, provider := range p.openID.All() {
		provider.CloseIdleConnections()
	}
}
