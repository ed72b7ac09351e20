// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/accounts/sshcerts"
	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/replication"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/config"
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
	if err := p.certs.openGateway(); err != nil {
		return err
	}
	if p.openID, err = openid.NewProviders(p.initial.openIDProviders(p.initial.URL), p.log); err != nil {
		return err
	}
	if p.saml, err = saml.NewProviders(p.initial.samlProviders(p.initial.URL), p.log); err != nil {
		return err
	}
	issuers, err := p.initial.machines()
	if err != nil {
		return err
	}
	p.registry = registry.New(registry.Config{
		Table: p.table, Clock: p.clock,
		Settings: p.registrySettings, IsAdmin: p.isAdmin, CheckSize: p.checkSessionSize,
		Ready:      func() error { return errors.Join(p.terminator.ApplyLocalKills(), p.cluster.Ready()) },
		Find:       p.cluster.Find,
		CheckRules: p.authorizer.CheckRules, Accounts: p.authorizer.AccountsByRules, Created: p.audit.SessionCreated,
	})
	p.revalidation = revalidationReport{p.environment, p.table, p.openID, p.providers, p.fleet.Source}
	p.wiper, p.tokensLoaded = memory.NewWiper(p.closeIdle), make(chan struct{})
	p.tokens, err = tokenstore.New(tokenstore.Config{Providers: p.openID, Find: p.findProvider, Sessions: p.registry,
		Refreshes: p.registry, People: people{p.table, p.unseen}, Disk: p.store, Key: p.initial.TokenKey,
		Informed: p.table.Informed, AwaitsKey: p.cluster.AwaitsKey,
		Log: p.log, Count: p.metrics.Login, OnWipe: p.wiper.TokensDropped,
		SignInsAt: func() map[tokenstore.Provider]bool { return p.signIn.SignInsAt() }})
	if err != nil {
		return err
	}
	p.machines, err = machine.New(machine.Config{Issuers: issuers, Sessions: p.registry, Log: p.log,
		Count: p.metrics.Login, Refused: p.audit.SignInRefused})
	if err != nil {
		return err
	}
	if p.appTokens, err = apptoken.New(p.initial.URL, p.clock.Wall); err != nil {
		return err
	}
	p.sshAccounts = p.newSSHAccounts()
	p.signIn = identity.New(identity.Config{Name: p.initial.Name, Version: p.version, CA: p.certs.gateway.Authorities,
		NodeTag: p.cluster.NodeTag(), Orders: p.orders,
		Providers: p.providers, Machines: p.machines, Sessions: p.registry, Services: p.registry, Tokens: p.tokens,
		FreshSince: p.table.FreshSince, Ends: p.registry, Clock: p.clock, Log: p.log, Count: p.metrics.Login,
		Refused: p.audit.UserRefused, LastRefusal: p.audit.LastRefusal, Confirmation: p.revalidation.confirmation,
		Sites: p.fleet.sites, Cluster: p.fleet, Continued: p.registry.Continued, AccessEnds: p.accessEnds,
		KeepActive: p.keepActive, Input: p.noteInput, Notice: p.notice,
		ServiceRefused: p.recordRefusal, LostTunnels: p.newLostTunnels().Report,
		TunnelEnd: p.explainTunnelEnd, CatalogWithClosed: p.fleet.catalogWithClosed, GrantEnd: p.grantEnd,
		Endorsements: p.fleet.succession.Endorsements, GrantsOf: p.table.GrantsOf, WithActivity: p.table.WithActivity,
		MaxAuthAge: func() time.Duration { return p.config.Load().Sessions.MaxAuthAge },
		SignSSHAs:  p.sshAccounts.signerFor, Touch: p.touch, IsAdmin: p.usesDashboard})
	return nil
}

// checkSessionSize is registry.Config.CheckSize. A member that is off counts, because it will ask for all sessions.
func (p *proxyProcess) checkSessionSize(s *session.Session) error {
	if p.cluster == nil || len(p.fanout.Members.Others()) == 0 {
		return nil
	}
	return replication.CheckSize(s)
}

// defaultMaxPerUser is far above the pods of one service account.
const defaultMaxPerUser = 10_000

func (p *proxyProcess) registrySettings() registry.Settings {
	c := p.config.Load()
	s := c.registry(p.clock.Wall())
	s.Max = p.initial.Sessions.Max
	s.MaxPerUser = cmp.Or(c.Sessions.MaxPerUser, min(defaultMaxPerUser, (s.Max+1)/2))
	return s
}

// providers returns the configured providers of all protocols.
func (p *signInParts) providers() (list []identity.Provider) {
	for _, provider := range p.openID.All() {
		list = append(list, provider)
	}
	for _, provider := range p.saml.All() {
		list = append(list, provider)
	}
	return list
}

func (p *signInParts) findProvider(want openid.Registration) tokenstore.Provider {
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
	unseen func(issuer, subject string) (signingIn, silentNode bool)
}

// Unseen implements tokenstore.People.
func (p people) Unseen(issuer, subject string) (signingIn, silentNode bool) {
	return p.unseen(issuer, subject)
}

func (p *proxyProcess) unseen(issuer, subject string) (signingIn, silentNode bool) {
	return p.signIn.SigningIn(issuer, subject), p.cluster.Ready() != nil || len(p.cluster.Silent()) > 0
}

// closeIdle closes unused connections to providers and policy engines.
func (p *proxyProcess) closeIdle() {
	p.authorizer.CloseIdle()
	for _, provider := range p.openID.All() {
		provider.CloseIdleConnections()
	}
}

// openIDProviders translates the configured OpenID providers for package openid. They send browsers back to url.
func (r *runtimeConfig) openIDProviders(url string) (list []openid.Config) {
	for _, p := range r.Providers {
		if p.Type == config.ProviderSAML {
			continue
		}
		if p.DefaultScopes {
			p.Scopes = nil
		}
		list = append(list, openid.Config{
			Name: p.Name, Issuer: p.Issuer, Profile: p.Profile, DiscoveryURL: p.DiscoveryURL, CA: r.FileContents[p.CAFile],

			ClientID: p.ClientID, ClientSecret: string(bytes.TrimSpace(r.FileContents[p.ClientSecretFile])),
			ClientAuth: p.ClientAuth, ClientKey: r.FileContents[p.ClientKeyFile], ClientKeyID: p.ClientKeyID,
			RedirectURL: strings.TrimSuffix(url, "/") + "/callback/" + p.Name,

			Scopes: p.Scopes, Parameters: p.Parameters, Device: p.Device,
			GroupsClaim: p.GroupsClaim, UserNameClaim: p.UserNameClaim, TrustUnverifiedEmail: p.TrustUnverifiedEmail,
			TrustedAudiences: p.TrustedAudiences, Algorithms: p.Algorithms,
			Revalidation: openid.Revalidation(p.Revalidate), RequireRefreshToken: p.RequireRefreshToken,
			FrontChannelLogout: p.FrontChannelLogout, PostLogoutRedirect: p.PostLogoutRedirect,
			PostLogoutParameter: p.PostLogoutParameter,
		})
	}
	return list
}

// issuers returns the issuers of the providers, and how long after a provider's last answer its sessions end.
// Zero: they do not.
func (r *runtimeConfig) issuers() map[string]time.Duration {
	list := map[string]time.Duration{}
	for _, p := range r.Providers {
		list[p.Issuer] = max(list[p.Issuer], openid.Revalidation(p.Revalidate).Timeout())
	}
	return list
}

func (p *proxyProcess) newSSHAccounts() sshAccounts {
	records := sshcerts.New(sshcerts.Config{
		Ledger: p.authorizer.SSHLedger(), Clock: p.clock, Fanout: p.fanout, HadSessions: p.table.Count() > 0,
		Replicas: func(service string) []roster.ID { return p.fleet.Get().OtherReplicas(service) },
	})
	return sshAccounts{p.environment, p.signer, p.authorizer, p.cluster.Admit, records}
}

// keepActive is identity.Config.KeepActive. It keeps no state: a request is activity like any other. So nothing is
// left when a client vanishes, and nothing needs to move to another node or process.
func (p *proxyProcess) keepActive(s session.Session, req api.KeepActiveRequest,
	source netip.AddrPort) (api.KeptActive, error) {
	service, name, err := p.serviceInUse(s, req.Service, source)
	if err != nil {
		return api.KeptActive{}, err
	}
	if err := p.checkKeepActive(&s, service); err != nil {
		p.audit.KeepActiveRefused(&s, name, source, err)
		return api.KeptActive{}, err
	}

	p.touch(s.ID)
	p.audit.KeptActive(&s, name, source, req.Program)

	return api.KeptActive{
		IdleTimeout:        api.Seconds(s.IdleTimeout),
		ServiceIdleTimeout: api.Seconds(service.IdleTimeout),
	}, nil
}

// noteInput is identity.Config.Input. It does not ask for idle_counts, because a tunnel stays watched after a reload.
// Nor does it ask for such a tunnel: behind a balancer, that can be at another node.
func (p *proxyProcess) noteInput(s session.Session, report api.InputReport, source netip.AddrPort) error {
	service, name, err := p.serviceInUse(s, report.Service, source)
	if err != nil {
		return err
	}

	if !service.IgnoreActivity {
		p.table.NoteInput(s.ID, name, p.clock.Boot().Add(-report.Age.Duration()))
	}
	return nil
}

// serviceInUse returns a service with its full name, if the session may have open connections to it at this node.
func (p *proxyProcess) serviceInUse(s session.Session, asked string,
	source netip.AddrPort) (*config.Service, string, error) {
	service, name := p.config.Load().FindService(asked)
	if service == nil || p.authorizer.CheckOpen(s, name, source) != nil {
		return nil, "", &api.Error{Code: api.CodeForbidden,
			Message: fmt.Sprintf("this node has no service %.128q that you may use", asked),
			Hint:    "see your services with: curfew status"}
	}
	if err := p.cluster.Admit(name); err != nil {
		return nil, "", &api.Error{Code: api.CodeUnavailable, Message: err.Error(), Hint: "try again later"}
	}
	return service, name, nil
}

// checkKeepActive returns an error if the operator forbids it: at this node, or at the node whose idle timeout the
// session has.
func (p *proxyProcess) checkKeepActive(s *session.Session, service *config.Service) error {
	var message string
	switch {
	case p.config.Load().Sessions.ForbidKeepActive, p.fleet.Source.Get().ForbidsKeepActive(s.Origin.Node):
		message = "the operator forbids --keep-active (sessions.forbid_keep_active)"
	case service.IgnoreActivity:
		message = "the operator lets no use of " + service.Name + " keep a session active (ignore_activity)"
	default:
		return nil
	}
	return &api.Error{Code: api.CodeForbidden, Message: message,
		Hint: "run the command without --keep-active, or ask the operator"}
}
