// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"net/netip"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/net/quota"
	"github.com/curfew-proxy/curfew/internal/session"
)

const (
	maxLogins          = 4096        // whose page nobody has opened, and as many whose page is open
	maxLoginsPerSource = 256         // users of one office can share an address
	atProviderGrace    = time.Minute // how long a user at the provider's page cannot be evicted
)

// stage says how far a sign-in has come: see logins.
type stage uint8

const (
	started    stage = iota // waits for the browser, or for a user who enters the code of a device
	atProvider              // the browser is at the provider
	exchanging              // the agent requests tokens from the provider
	coded                   // waits until the client presents its one-time code, or polls
)

// login is a sign-in that is not complete. The fields of the first group do not change while it is pending.
type login struct {
	key         session.Key
	source      netip.Addr // of the client
	bindAddrs   []netip.Addr
	provider    Provider
	requirement requirement
	redirect    redirect           // unused with device
	request     openid.AuthRequest // unused with device
	start       secret             // unused with device
	device      *device            // nil: the user signs in with a browser
	trial       *trial             // nil: the sign-in is for a session

	id      session.ID // of the session to be; zero: any
	stage   stage
	expires time.Time
	since   time.Time // when the user may have been at the provider first
	browser secret    // the cookie of the browser that has opened the page
	answers int       // that a browser has posted
	signIn  openid.SignIn
	slot    *quota.Slot[*login]
	secrets []secret // under which pending knows it
}

func newLogin(key session.Key, source netip.Addr, p Provider, bind bool, now time.Time) *login {
	lg := &login{key: key, source: source, provider: p, since: now}
	if bind {
		lg.bindAddrs = []netip.Addr{source.Unmap()}
	}
	return lg
}

// isAt reports whether the sign-in was opened in the browser that has some binding cookies.
func (lg *login) isAt(browsers []string) bool {
	return slices.ContainsFunc(browsers, func(b string) bool { return lg.browser == secretOf(forBrowser, b) })
}

// purpose says what a secret is for.
type purpose uint8

const (
	forStart    purpose = iota // in the link that the client opens
	forCallback                // the state of the authorization request
	forComplete                // the one-time code
	forPoll                    // the client of a device polls with it
	forBrowser                 // the cookie of a browser
)

// secret is the hash of a secret that somebody will present. The time of a lookup by hash says nothing about the secret.
type secret struct {
	purpose purpose
	hash    [sha256.Size]byte
}

func secretOf(p purpose, text string) secret { return secret{p, sha256.Sum256([]byte(text))} }

// randomText returns 256 random bits as 43 characters that are safe in URLs.
func randomText() string {
	var b [32]byte
	_, _ = rand.Read(b[:]) // never fails
	return base64.RawURLEncoding.EncodeToString(b[:])
}

// pending has the sign-ins that are not complete, and limits their number. It is not safe for concurrent use.
//
// Sign-ins whose page is open have slots of their own. So nobody can evict users at the provider's page by starting many sign-ins.
type pending struct {
	byKey    map[session.Key]*login
	bySecret map[secret]*login

	started, opened *quota.Slots[*login]
}

func newPending(now func() time.Time) pending {
	limits := quota.Limits{Total: maxLogins, PerSource: maxLoginsPerSource}
	withGrace := limits
	withGrace.Grace = atProviderGrace
	return pending{byKey: map[session.Key]*login{}, bySecret: map[secret]*login{}, started: quota.NewSlots[*login](limits, now), opened: quota.NewSlots[*login](withGrace, now)}
}

// assignSlot gives a sign-in a slot for its stage, and releases its old one. It returns false if there is none. The caller must remove evicted.
func (p *pending) assignSlot(l *login) (evicted *login, ok bool) {
	slots := p.opened
	if l.stage == started {
		slots = p.started
	}
	slot, loser := slots.Acquire(l.source, l)
	if slot == nil {
		return nil, false
	}
	if l.slot != nil {
		l.slot.Release()
	}
	if l.slot = slot; loser != nil {
		evicted = loser.Holder
	}
	return evicted, true
}

func (p *pending) register(l *login, s secret) {
	p.bySecret[s] = l
	l.secrets = append(l.secrets, s)
}

func (p *pending) find(purpose purpose, text string) *login {
	return p.bySecret[secretOf(purpose, text)]
}

func (p *pending) has(l *login) bool { return p.byKey[l.key] == l }

// remove returns false if the sign-in was removed before.
func (p *pending) remove(l *login) bool {
	if !p.has(l) {
		return false
	}
	delete(p.byKey, l.key)
	for _, s := range l.secrets {
		delete(p.bySecret, s)
	}
	l.slot.Release()
	return true
}
