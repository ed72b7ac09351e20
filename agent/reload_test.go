// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/agent/identity/saml"
	"github.com/curfew-proxy/curfew/agent/identity/tokenstore"
	"github.com/curfew-proxy/curfew/agent/kill/revocation"
	"github.com/curfew-proxy/curfew/internal/session"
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
	with := func(list ...config.Provider) *runtimeConfig {
		c := config.Default()
		c.URL, c.Providers = "https://agent.example", list
		return &runtimeConfig{Proxy: settings.Proxy{Config: c}}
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
			p := &proxyProcess{environment: &environment{log: log, initial: with(first...)}}
			p.config.Store(p.initial)
			if p.openID, err = openid.NewProviders(p.initial.openIDProviders(p.initial.URL), log); err != nil {
				t.Fatal(err)
			}
			if p.saml, err = saml.NewProviders(nil, log); err != nil {
				t.Fatal(err)
			}
			if p.tokens, err = tokenstore.New(tokenstore.Config{Providers: p.openID, Find: p.findProvider, Disk: noDisk{}, Key: make([]byte, tokenstore.KeySize)}); err != nil {
				t.Fatal(err)
			}
			p.revoker = revocation.New(revocation.Config{Table: table, Clock: hostclock.Clock{}, Log: log,
				Issuers: func() map[string]time.Duration { return p.config.Load().issuers() }})
			made := map[string]session.ID{}
			for i, s := range []session.Session{
				{Facts: session.Facts{Method: session.MethodBrowser}, Identity: session.Identity{Issuer: corp.Issuer, Subject: "held"}},
				{Facts: session.Facts{Method: session.MethodDevice}, Identity: session.Identity{Issuer: corp.Issuer, Subject: "from before"}},
				{Facts: session.Facts{Method: "token"}, Identity: session.Identity{Issuer: corp.Issuer, Subject: "machine"}},
				{Facts: session.Facts{Method: session.MethodControl}, Identity: session.Identity{Issuer: session.MethodControl, Subject: "operator's"}},
				{Facts: session.Facts{Method: session.MethodBrowser}, Identity: session.Identity{Issuer: other.Issuer, Subject: "of another"}},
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

// A reload names the settings that are read only at the start and have changed since then.
func TestNeedRestart(t *testing.T) {
	at := func(change func(*config.Config)) *runtimeConfig {
		c := config.Default()
		c.Providers = []config.Provider{{Name: "corp"}}
		c.Cluster.Listen, c.Cluster.Advertise = netip.MustParseAddrPort("127.0.0.1:7946"), "localhost:7946"
		change(c)
		return &runtimeConfig{Proxy: settings.Proxy{Config: c}}
	}
	begun := at(func(*config.Config) {})
	for want, change := range map[string]func(*config.Config){
		"":         func(*config.Config) {},
		"cluster":  func(c *config.Config) { c.Cluster.Seeds = []string{"other:7946"} },
		"listen":   func(c *config.Config) { c.Listen = nil },
		"url":      func(c *config.Config) { c.URL = "https://other.example" },
		"metrics":  func(c *config.Config) { c.Metrics = netip.MustParseAddrPort("127.0.0.1:9") },
		"nothing5": func(c *config.Config) { c.TLS.Certificate = "own.pem" },
		"nothing1": func(c *config.Config) { c.Cluster.StrictAfter = time.Minute },
		"nothing2": func(c *config.Config) { c.Providers[0].ClientID, c.Sessions.AbsoluteTimeout = "other", time.Minute },
		"nothing3": func(c *config.Config) { c.Providers = nil },
		"nothing4": func(c *config.Config) { c.Limits.DrainTimeout = time.Hour },
	} {
		running := at(change)
		running.Config = inEffect(begun, running)
		if keys := needRestart(begun, running); len(keys) > 0 {
			t.Errorf("the audit trail would record %v before the restart", keys)
		}

		got := needRestart(begun, at(change))
		if want == "" || strings.HasPrefix(want, "nothing") {
			if len(got) != 0 {
				t.Errorf("%s: %v", want, got)
			}
		} else if len(got) != 1 || !strings.HasPrefix(got[0], want) {
			t.Errorf("%v, want %s", got, want)
		}
	}
	withOwn := at(func(c *config.Config) { c.TLS.Certificate = "own.pem" })
	if got := needRestart(withOwn, begun); len(got) != 1 || !strings.HasPrefix(got[0], "tls") {
		t.Errorf("without tls: %v", got)
	}
	fixed := at(func(c *config.Config) { c.URL = "https://other.example" })
	fixed.Fixed = []string{"state", "user"}
	if got := needRestart(begun, fixed); !slices.Equal(got, []string{"state", "user", "url"}) {
		t.Errorf("with keys that the privileged process has kept: %v", got)
	}
	none := at(func(c *config.Config) { c.Providers = nil })
	if got := needRestart(none, begun); len(got) != 1 || !strings.HasPrefix(got[0], "providers") {
		t.Errorf("the first provider: %v", got)
	}
}
