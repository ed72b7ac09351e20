// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"bytes"
	"errors"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/agent/identity/apptoken"
	"github.com/curfew-proxy/curfew/agent/identity/machine"
	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/agent/identity/registry"
	"github.com/curfew-proxy/curfew/agent/identity/saml"
	"github.com/curfew-proxy/curfew/agent/identity/tokenstore"
	"github.com/curfew-proxy/curfew/agent/memory"
)

func (p *proxyProcess) setUpSignIn() (err error) {
	if p.cert, err = p.openCertificate(); err != nil {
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
		Settings:   func() registry.Settings { return p.config.Load().registry(p.clock.Wall()) },
		Ready:      func() error { return errors.Join(p.terminator.ApplyLocalKills(), p.cluster.Ready()) },
		Find:       p.cluster.Find,
		CheckRules: p.authorizer.CheckRules, Created: p.audit.SessionCreated,
	})
	p.wiper = memory.NewWiper(p.closeIdle)
	p.tokens, err = tokenstore.New(tokenstore.Config{Providers: p.openID, Find: p.findProvider, Sessions: p.registry,
		People: people{p.table, p.unseen}, Disk: p.store, Key: p.initial.TokenKey,
		SignInsAt: func() map[tokenstore.Provider]bool { return p.signIn.SignInsAt() },
		Log:       p.log, Count: p.metrics.Login, OnWipe: p.wiper.TokensDropped})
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
	p.signIn = identity.New(identity.Config{Name: p.initial.Name, Version: p.version, CA: p.cert.Authorities,
		NodeTag: p.cluster.NodeTag(), Confirming: p.cluster.Confirming,
		Providers: p.providers, Machines: p.machines, Sessions: p.registry, Services: p.registry, Tokens: p.tokens,
		FreshSince: p.table.FreshSince, Ends: p.registry, Clock: p.clock, Log: p.log, Count: p.metrics.Login,
		UserRefused: p.audit.UserRefused, LastRefusal: p.audit.LastRefusal, Confirmation: p.confirmation,
		Sites: func() []identity.Site { return p.config.Load().sites(p.initial) }, Continued: p.registry.Continued,
		Touch: p.touch, EndUser: p.endUser, IsAdmin: p.isAdmin})
	return nil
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
