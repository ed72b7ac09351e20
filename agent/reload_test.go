// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"log/slog"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/agent/identity/saml"
	"github.com/curfew-proxy/curfew/agent/identity/tokenstore"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/agent/kill/revocation"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/fakekill"
)

// noDisk is a tokenstore.Disk that stores nothing.
type noDisk struct{}

func (noDisk) PutTokens(session.ID, []byte) error         { return nil }
func (noDisk) DeleteTokensSoon(session.ID)                {}
func (noDisk) LoadTokens() (map[session.ID][]byte, error) { return nil, nil }

// When a provider is removed from the configuration, its sessions end and no others: while the agent runs, and at the next start.
func TestProviderIsRemoved(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	corp := config.Provider{Name: "corp", Issuer: "https://corp.example", ClientID: "us", GroupsClaim: "groups"}
	other := config.Provider{Name: "other", Issuer: "https://other.example", ClientID: "us", GroupsClaim: "groups"}
	second := config.Provider{Name: "second", Issuer: corp.Issuer, ClientID: "second", GroupsClaim: "groups"}
	with := func(list ...config.Provider) *settings.Proxy {
		c := config.Default()
		c.URL, c.Providers = "https://agent.example", list
		return &settings.Proxy{Config: c}
	}
	for name, tc := range map[string]struct {
		before, after []config.Provider
		restart       bool
		ended         map[string]bool
	}{
		"removed":        {[]config.Provider{corp, other}, []config.Provider{other}, false, map[string]bool{"held": true, "from before": true}},
		"while down":     {nil, []config.Provider{other}, true, map[string]bool{"held": true, "from before": true}},
		"another client": {[]config.Provider{corp, other}, []config.Provider{second, other}, false, map[string]bool{"held": true}},
		"nothing":        {[]config.Provider{corp, other}, []config.Provider{other, corp}, false, nil},
	} {
		t.Run(name, func(t *testing.T) {
			table, err := session.NewTable(session.TableConfig{Clock: hostclock.Clock{}})
			if err != nil {
				t.Fatal(err)
			}
			first := tc.before
			if tc.restart {
				first = tc.after
			}
			p := &proxyProcess{log: log}
			p.initial = with(first...)
			p.config = settings.NewLive(p.initial)
			if p.openID, err = openid.NewProviders(openIDProviders(p.initial, p.initial.URL), nil, log); err != nil {
				t.Fatal(err)
			}
			if p.saml, err = saml.NewProviders(nil, log); err != nil {
				t.Fatal(err)
			}
			if p.tokens, err = tokenstore.New(tokenstore.Config{Providers: p.openID, Find: p.findProvider, Disk: noDisk{},
				People: &people{Table: table}, Key: make([]byte, tokenstore.KeySize)}); err != nil {
				t.Fatal(err)
			}
			p.revoker = revocation.New(revocation.Config{Table: table, Clock: hostclock.Clock{}, Log: log,
				Orders:    fakekill.Executor(kill.Config{Table: table, Clock: hostclock.Clock{}}),
				Providers: func() revocation.Providers { return fakekill.Providers{} },
				Issuers:   func() map[string]time.Duration { return providerIssuers(p.config.Load()) }})
			made := map[string]session.ID{}
			for i, s := range []session.Session{
				{Method: session.MethodBrowser, Identity: session.Identity{Issuer: corp.Issuer, Subject: "held"}},
				{Method: session.MethodDevice, Identity: session.Identity{Issuer: corp.Issuer, Subject: "from before"}},
				{Method: "token", Identity: session.Identity{Issuer: corp.Issuer, Subject: "machine"}},
				{Method: session.MethodControl, Identity: session.Identity{Issuer: session.MethodControl, Subject: "operator's"}},
				{Method: session.MethodBrowser, Identity: session.Identity{Issuer: other.Issuer, Subject: "of another"}},
			} {
				s.Key = session.Key{byte(i + 1)}
				now, err := table.Create(s, time.Hour)
				if err != nil {
					t.Fatal(err)
				}
				made[s.Identity.Subject] = now.ID
			}
			if tc.restart {
				p.revoker.EndOrphaned([]session.ID{made["held"]}, identity.ProviderRemovedEnd())
			} else {
				p.tokens.Put(tokenstore.Grant{Session: made["held"], Provider: p.openID.All()[0], Tokens: openid.Tokens{Refresh: []byte("r")}})
				next := with(tc.after...)
				use, err := p.prepareProviders(next)
				if err != nil {
					t.Fatal(err)
				}
				p.config.Store(next)
				use()
			}
			for subject, id := range made {
				if _, err := table.ByID(id); (err != nil) != tc.ended[subject] {
					t.Errorf("%s: %v", subject, err)
				}
			}
		})
	}
}
