// SPDX-License-Identifier: Apache-2.0

//go:build linux

package identity

import (
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/identity/tokenstore"
	"github.com/curfew-proxy/curfew/internal/session"
)

// fakeAgent is a node without a cluster, whose people have no earlier sessions.
type fakeAgent struct {
	config       *Config
	sites        []Site
	aliceChanged time.Time    // when a credential of hers has changed
	refused      atomic.Value // the subject and the event of the last refused sign-in
}

func (*fakeAgent) ID() string                                          { return "" }
func (*fakeAgent) Authorities() []byte                                 { return nil }
func (*fakeAgent) Endorsements() []string                              { return nil }
func (*fakeAgent) Gateways() []api.CatalogNode                         { return nil }
func (a *fakeAgent) Sites() []Site                                     { return a.sites }
func (*fakeAgent) Confirmation(*session.Session) (time.Duration, bool) { return 0, false }
func (*fakeAgent) LastRefusal(session.ID, string) string               { return "" }
func (*fakeAgent) CheckLocks(session.Identity) error                   { return nil }
func (*fakeAgent) Request(string) (timed, prompt bool)                 { return false, false }

func (*fakeAgent) GrantEnd(session.Session, netip.Addr, string, time.Time) *api.AccessEnd { return nil }

func (*fakeAgent) Reauthentication(session.Identity, string, string) (none session.Reauthentication) {
	return none
}

func (a *fakeAgent) CatalogWithClosed(s session.Session, from netip.AddrPort) api.Catalog {
	return a.CatalogFor(s, from)
}

func (a *fakeAgent) CatalogFor(s session.Session, source netip.AddrPort) api.Catalog {
	c := api.Catalog{Node: a.config.Name}
	for _, service := range a.config.Services.ServicesFor(s, source) {
		c.Services = append(c.Services, api.CatalogService{Service: service, Nodes: []string{c.Node}})
	}
	return c
}

func (a *fakeAgent) UserRefused(user session.Identity, _ netip.Addr, event, _ string) {
	a.refused.Store(user.Subject + " " + event)
}

func (a *fakeAgent) FreshSince(user session.Identity, _ string) (since time.Time) {
	if user.Subject == "alice" {
		since = a.aliceChanged
	}
	return since
}

// These implement tokenstore.People.
func (*fakeAgent) IsSignedIn(string, string) bool                     { return false }
func (*fakeAgent) SessionsOf(string, string) []session.Session        { return nil }
func (*fakeAgent) Unconfirmed(*session.Session) (time.Duration, bool) { return 0, false }
func (*fakeAgent) Unseen(string, string) (bool, bool)                 { return false, false }
func (*fakeAgent) SignInsAt() map[tokenstore.Provider]bool            { return nil }
func (*fakeAgent) Informed() bool                                     { return true }
func (*fakeAgent) AwaitsKey() bool                                    { return false }

// fakeAccess has no rules that end.
type fakeAccess struct{ Access }

func (fakeAccess) Ends(session.Session, netip.Addr, string, time.Time) ([]api.AccessEnd, bool) {
	return nil, true
}
func (fakeAccess) Notice(session.Session, string) *api.Notice                   { return nil }
func (fakeAccess) UsesDashboard(session.Session, netip.AddrPort) bool           { return false }
func (fakeAccess) RecordRefusal(session.Session, string, netip.AddrPort, error) {}

func (t *fakeSessions) Continued(key session.Key, id session.ID) (session.Session, session.Instant, error) {
	s, err := t.Newest(key)
	if err == nil && s.ID != id {
		err = session.ErrNotFound
	}
	return s, s.Until, err
}
