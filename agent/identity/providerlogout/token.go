// SPDX-License-Identifier: Apache-2.0

package providerlogout

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

const (
	logoutEvent = "http://schemas.openid.net/event/backchannel-logout"
	maxAge      = 10 * time.Minute // of a logout token: providers send it at once, and again if that fails
	maxLifetime = 24 * time.Hour   // from iat to exp; the standard recommends two minutes
)

// logoutToken is what a valid logout token says.
type logoutToken struct {
	who session.Match
	jti string
}

// acceptToken ends the sessions that a logout token names.
func (h *Handler) acceptToken(ctx context.Context, p *openid.Provider, raw string, source netip.Addr) error {
	p.WaitReady() // providers do not send a refused token again
	t, err := verify(ctx, p, raw, false)
	if errors.Is(err, jose.ErrTooManyFetches) && h.failures.Allow(source, time.Now()) {
		t, err = h.verifyWaiting(ctx, p, raw, source)
	}
	if err != nil {
		return err
	}
	id := p.Issuer() + "\x00" + t.jti
	if h.cfg.Revoker.LogoutUsed(p.Issuer(), t.jti) || !h.replays.add(id, time.Now()) {
		return errReplayed
	}
	if err := h.endSignedOut(ctx, p, t.who, "back-channel logout"); err != nil {
		h.replays.remove(id)
		return err
	}
	h.noteUsed(p, t.jti)
	h.cfg.Counts.Inc(EventLogout)
	return nil
}

// verifyWaiting verifies a logout token after the provider's keys can be fetched again. Somebody may have used up the fetches with tokens of
// unknown keys, just when the provider has a new key. It goes on if the provider hangs up. While it waits, the token counts as refused, so
// that one source cannot use up all the room for tokens that wait.
func (h *Handler) verifyWaiting(ctx context.Context, p *openid.Provider, raw string, source netip.Addr) (logoutToken, error) {
	h.failures.Add(source, time.Now())
	t, err := verify(context.WithoutCancel(ctx), p, raw, true)
	if err == nil {
		h.failures.Remove(source, time.Now())
	}
	return t, err
}

// endSignedOut ends the sessions of a user. If the provider names its own session, and none of ours is part of it, endSignedOut ends those
// sessions of the user for which the provider never named one.
func (h *Handler) endSignedOut(ctx context.Context, p provider, who session.Match, how string) error {
	subject := who.Subject
	if who.SID != "" {
		who.Subject = ""
	}
	n, err := h.end(ctx, h.cfg.Revoker.End, p, who, how)
	if n == 0 && err == nil && who.SID != "" && subject != "" {
		_, err = h.end(ctx, h.cfg.Revoker.End, p, session.Match{Issuer: who.Issuer, Subject: subject, Unnamed: true}, how)
	}
	return err
}

// verify checks a logout token by OpenID Connect Back-Channel Logout 1.0, section 2.6. See jose.Verifier for wait.
func verify(ctx context.Context, p *openid.Provider, raw string, wait bool) (logoutToken, error) {
	v, err := p.TokenVerifier()
	if err != nil {
		return logoutToken{}, err
	}
	v.Types, v.WaitForKeys = []string{jose.TypeLogout, jose.TypeJWT, jose.Untyped}, wait
	claims, err := v.Verify(ctx, raw)
	if err != nil {
		return logoutToken{}, err
	}
	now := time.Now()
	// Early drafts of the standard had no exp, and many providers still send none.
	issued, expires, err := claims.CheckTimesUntil(now, maxAge)
	switch {
	case err != nil:
		return logoutToken{}, err
	case now.Sub(issued) > maxAge:
		return logoutToken{}, fmt.Errorf("was issued %s ago, and the limit is %s", now.Sub(issued).Round(time.Second), maxAge)
	case expires.Sub(issued) > maxLifetime:
		return logoutToken{}, fmt.Errorf("expires %s after it was issued, "+
			"and the limit is %s", expires.Sub(issued), maxLifetime)
	}
	return read(claims, p.Issuer())
}

// read reads the claims that only logout tokens have.
func read(c jose.Claims, issuer string) (t logoutToken, err error) {
	if _, has := c["nonce"]; has {
		return t, errors.New("has a nonce claim, so it's an ID token")
	}
	events, err := jose.ParseClaims(c["events"])
	if err != nil {
		return t, fmt.Errorf("claim events: %w", err)
	}
	if event := bytes.TrimSpace(events[logoutEvent]); len(event) == 0 || event[0] != '{' {
		return t, fmt.Errorf("claim events has no object %s", logoutEvent)
	}
	if t.jti, err = c.Text("jti"); err != nil || t.jti == "" || len(t.jti) > jose.MaxText {
		return t, errors.New("claim jti is missing, too long, or not a string")
	}
	t.who.Issuer = issuer
	if t.who.SID, err = c.SessionID(); err != nil {
		return t, err
	}
	if _, has := c["sub"]; has || t.who.SID == "" {
		t.who.Subject, err = c.Subject()
	}
	return t, err
}

// replayCache remembers the logouts that this process has begun to carry out, so that copies which arrive at the same
// time count once. If there are more than maxReplays, it forgets the oldest. It is safe for concurrent use.
type replayCache struct {
	mu    sync.Mutex
	used  map[replayKey]time.Time
	order []replayKey // the oldest first
}

type replayKey [sha256.Size]byte

// add returns false if a token was added before.
func (c *replayCache) add(id string, now time.Time) bool {
	k := replayKey(sha256.Sum256([]byte(id)))
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.order) > 0 && (len(c.order) >= maxReplays || now.Sub(c.used[c.order[0]]) > replayWindow) {
		delete(c.used, c.order[0])
		c.order = c.order[1:]
	}
	if _, used := c.used[k]; used {
		return false
	}
	if c.used == nil {
		c.used = map[replayKey]time.Time{}
	}
	c.used[k] = now
	c.order = append(c.order, k)
	return true
}

// remove forgets a token, so that it can be used again.
func (c *replayCache) remove(id string) {
	k := replayKey(sha256.Sum256([]byte(id)))
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.used, k)
	if i := slices.Index(c.order, k); i >= 0 {
		c.order = slices.Delete(c.order, i, i+1)
	}
}
