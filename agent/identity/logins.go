// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"context"
	"fmt"
	"net/netip"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/agent/identity/tokenstore"
	"github.com/curfew-proxy/curfew/internal/net/quota"
	"github.com/curfew-proxy/curfew/internal/session"
)

const (
	codeTimeout   = time.Minute // for the client to present its one-time code
	sweepInterval = 5 * time.Second
)

// logins are the sign-ins that are not complete yet. It is safe for concurrent use.
//
// A sign-in in a browser goes through these stages. Each step can be taken once.
//
//	started ---> atProvider ---> exchanging ---> coded ---> a session
//	   |   open      |  callback     |             |  complete
//	   +-------------+---------------+-------------+--> dropped: expired, refused, or replaced by another sign-in of the same key
//	                 |               |
//	                 +<--------------+  if the provider must authenticate the user again, or refuses a scope: see askAgain
//
// These checks bind the steps to each other:
//   - begin comes from the client, which proves in the TLS handshake that it has its key.
//   - open sets a cookie. A callback in another browser is refused.
//   - callback is bound to begin by state, PKCE and nonce.
//   - The one-time code goes only to a loopback address of the browser's machine, and is valid only on a connection with the key of begin. So an
//     attacker who starts a sign-in, and makes somebody else complete it, has the key but never sees the code. A stolen code is useless
//     without the key.
//
// See device.go for sign-ins with a code on another device.
type logins struct {
	cfg *Config
	now func() time.Time

	signOuts     signOuts
	handoffs     *handoffs
	deviceStarts quota.FailureLimit // each start is a request to a provider
	creating     sync.Map           // its keys are the logins whose sessions are being created
	trials       trials

	mu      sync.Mutex // guards pending and the logins in it
	pending pending
}

func newLogins(cfg *Config) *logins {
	l := &logins{cfg: cfg, now: time.Now}
	l.pending = newPending(func() time.Time { return l.now() })
	l.handoffs = newHandoffs(func() time.Time { return l.now() })
	return l
}

// begin starts a sign-in in a browser for a client key. It drops another sign-in of the same key.
func (l *logins) begin(key session.Key, source netip.Addr, req api.LoginRequest, r requirement) (started api.LoginStarted, err error) {
	defer func() { l.countStart(err) }()
	to, err := parseRedirect(req.Redirect, req.State)
	if err != nil {
		return started, &api.Error{Code: api.CodeBadRequest, Message: err.Error()}
	}
	p, err := l.provider(req.Provider)
	if err != nil {
		return started, err
	}
	r.extends = l.extends(key, r)
	return l.beginAt(p, key, source, req.BindAddress, to, r)
}

// beginAt starts a sign-in at a provider, whose result goes to an address.
func (l *logins) beginAt(p Provider, key session.Key, source netip.Addr, bind bool, to redirect, r requirement) (started api.LoginStarted, err error) {
	p.WaitReady()
	lg, r := newLogin(key, source, p, bind, l.now()), l.firstRequest(p, r)
	lg.requirement, lg.redirect, lg.request, lg.expires = r, to, l.authRequest(r), l.now().Add(openid.SignInTimeout)
	if !p.Ready() || p.Removed() {
		return started, unavailable(p)
	}
	start := l.cfg.newSecret()
	lg.start = secretOf(forStart, start)
	if err := l.add(lg, lg.start, secretOf(forCallback, lg.request.State)); err != nil {
		return started, err
	}
	return api.LoginStarted{URL: pageURL(p, pathStart+start), Provider: p.Name(), ExpiresIn: api.Seconds(openid.SignInTimeout)}, nil
}

func (l *logins) countStart(err error) {
	if err != nil {
		l.cfg.Counts.Inc(EventLoginRefused)
	} else {
		l.cfg.Counts.Inc(EventLoginStarted)
	}
}

func (l *logins) authRequest(r requirement) openid.AuthRequest {
	return openid.AuthRequest{State: l.cfg.newSecret(), Nonce: randomText(), CodeVerifier: randomText(), Wanted: r.wanted()}
}

// pageURL returns the URL of a page of the agent on the host of the provider's callback. Browsers send the cookie only there.
func pageURL(p Provider, path string) string {
	u, _ := url.Parse(p.RedirectURL()) // the configuration was checked
	u.Path, u.RawPath = path, ""
	return u.String()
}

// provider returns the provider with a name, or the only one if name is empty.
func (l *logins) provider(name string) (Provider, error) {
	list := l.cfg.Providers()
	if name == "" && len(list) == 1 {
		return list[0], nil
	}
	var names []string
	for _, p := range list {
		if p.Name() == name {
			return p, nil
		}
		names = append(names, p.Name())
	}
	if len(names) == 0 {
		return nil, errNoProvider
	}
	e := &api.Error{Code: api.CodeChooseProvider, Message: fmt.Sprintf("this agent has no "+
		"provider named %q", name), Hint: "choose one with --provider: " + strings.Join(names, ", ")}
	if name == "" {
		e.Message = "this agent has multiple providers"
	}
	return nil, e
}

// add adds a sign-in that can be found by some secrets. It drops another sign-in of the same key.
func (l *logins) add(lg *login, secrets ...secret) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sweepLocked()
	if old := l.pending.byKey[lg.key]; old != nil {
		l.dropLocked(old)
	}
	return l.addLocked(lg, secrets...)
}

func (l *logins) addLocked(lg *login, secrets ...secret) error {
	if err := l.assignSlotLocked(lg); err != nil {
		return err
	}
	l.pending.byKey[lg.key] = lg
	for _, s := range secrets {
		l.pending.register(lg, s)
	}
	return nil
}

// assignSlotLocked gives a sign-in a slot for its stage. It drops the sign-in that is evicted for it.
func (l *logins) assignSlotLocked(lg *login) error {
	evicted, ok := l.pending.assignSlot(lg)
	if evicted != nil {
		l.dropLocked(evicted)
	}
	if !ok {
		return errTooManyLogins
	}
	return nil
}

// open takes the token of a /start link and the cookie of the browser that has opened the link. It returns the provider's page. Only one
// browser can open a link.
func (l *logins) open(token, browser string) (string, error) {
	p, request, err := l.opened(token, browser)
	if err != nil {
		return "", err
	}
	to, err := p.AuthURL(request) // can take a signature
	if err != nil {
		return "", unavailable(p)
	}
	return to, nil
}

// opened notes that a browser has opened a link. It returns what the provider is asked for.
func (l *logins) opened(token, browser string) (p Provider, r openid.AuthRequest, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	lg := l.pending.find(forStart, token)
	switch {
	case lg == nil || l.now().After(lg.expires):
		return nil, r, errLoginGone
	case lg.stage == started:
		lg.stage = atProvider
		if err := l.assignSlotLocked(lg); err != nil {
			lg.stage = started
			return nil, r, err
		}
		lg.browser, lg.since = secretOf(forBrowser, browser), l.now()
	case lg.stage != atProvider || lg.browser != secretOf(forBrowser, browser):
		l.cfg.Counts.Inc(EventBrowserRefused)
		return nil, r, errOtherBrowser
	}
	if err := lg.checkProvider(); err != nil {
		return nil, r, err
	}
	return lg.provider, lg.request, nil
}

func (l *logins) run(ctx context.Context) error {
	tick := time.NewTicker(sweepInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			l.mu.Lock()
			defer l.mu.Unlock()
			for _, lg := range l.pending.byKey {
				l.dropLocked(lg)
			}
			return nil
		case <-tick.C:
			l.sweep()
			l.signOuts.sweep()
			l.handoffs.sweep()
		}
	}
}

// sweep drops the sign-ins that have expired.
func (l *logins) sweep() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sweepLocked()
}

func (l *logins) sweepLocked() {
	now := l.now()
	for _, lg := range l.pending.byKey {
		if now.After(lg.expires) {
			l.cfg.Counts.Inc(EventLoginExpired)
			l.dropLocked(lg)
		}
	}
}

// take removes a sign-in that is to become a session. It returns false if the sign-in was removed before. Otherwise the
// caller must delete it from l.creating.
func (l *logins) take(lg *login) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.takeLocked(lg)
}

func (l *logins) takeLocked(lg *login) bool {
	if !l.pending.remove(lg) {
		return false
	}
	l.creating.Store(lg, nil)
	return true
}

// signingIn reports whether a user has got tokens for a session that does not exist yet.
func (l *logins) signingIn(issuer, subject string) (found bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	is := func(lg *login) bool {
		return lg.signIn.Identity.Issuer == issuer && lg.signIn.Identity.Subject == subject
	}
	for _, lg := range l.pending.byKey {
		found = found || is(lg)
	}
	for lg := range l.creating.Range {
		found = found || is(lg.(*login))
	}
	return found
}

func (l *logins) signInsAt() map[tokenstore.Provider]bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	providers := map[tokenstore.Provider]bool{}
	for _, lg := range l.pending.byKey {
		if lg.signIn.Identity.Subject == "" {
			providers[lg.provider] = true
		}
	}
	return providers
}

// drop removes a sign-in, and revokes its tokens.
func (l *logins) drop(lg *login) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dropLocked(lg)
}

func (l *logins) dropLocked(lg *login) {
	if l.pending.remove(lg) {
		l.revoke(lg, lg.signIn)
	}
}

// revoke revokes tokens that no session will use.
func (l *logins) revoke(lg *login, s openid.SignIn) {
	l.creating.Delete(lg)
	l.cfg.Tokens.RevokeLater(tokenstore.Grant{Provider: lg.provider, Tokens: s.Tokens})
}

func (l *logins) dropMatching(who session.Match) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, lg := range l.pending.byKey {
		s := session.Session{Identity: lg.signIn.Identity, SID: lg.signIn.SID}
		if lg.stage == coded && who.Matches(&s) {
			l.dropLocked(lg)
			n++
		}
	}
	return n
}
