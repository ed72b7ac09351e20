// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"bytes"
	"crypto/sha256"
	"encoding/gob"
	"fmt"
	"net/netip"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/session"
)

// carried has the sign-ins and sign-outs that are under way, on their way to the process that an upgrade has started.
// Trials are left out.
type carried struct {
	Logins   []carriedLogin
	Handoffs []carriedHandoff
	SignOuts []carriedSignOut
}

type carriedSecret struct {
	Purpose purpose
	Hash    [sha256.Size]byte
}

func (s secret) carried() carriedSecret { return carriedSecret{s.purpose, s.hash} }
func (c carriedSecret) secret() secret  { return secret{c.Purpose, c.Hash} }

type carriedLogin struct {
	Provider       openid.Registration
	Key            session.Key
	Source         netip.Addr
	BindAddrs      []netip.Addr
	Requirement    carriedRequirement
	URL, State     string // of the redirect
	Trip           *carriedTrip
	Request        openid.AuthRequest
	Device         *carriedDevice
	Start, Browser carriedSecret
	Secrets        []carriedSecret
	ID             session.ID
	Stage          stage
	Expires, Since time.Time
	Answers        int
	SignIn         openid.SignIn
}

type carriedRequirement struct {
	session.Requirement
	Service                             string
	Prompt, Fresh, Timed, Aged, Extends bool
	Asked                               time.Time
}

type carriedTrip struct {
	To, Site, Binding, Origin string
	Further                   []string
	Provider                  string
	Renew                     bool
	Step                      string
}

type carriedDevice struct {
	Code     string
	Interval time.Duration
	Next     time.Time
	Failures int
}

type carriedHandoff struct {
	Code                  carriedSecret
	Source                netip.Addr
	Cookie, Host, Binding string
	Expires               time.Time
}

type carriedSignOut struct {
	Secret   string
	Provider openid.Registration
	IDToken  []byte
}

// TakeSignIns removes the sign-ins and sign-outs that are under way, and returns them for the ResumeSignIns of another
// process. The result has tokens, so the caller should clear it.
func (h *Handler) TakeSignIns() ([]byte, error) {
	l := h.logins
	var all carried
	l.mu.Lock()
	for _, lg := range l.pending.byKey {
		if lg.trial == nil && lg.stage != exchanging { // a request that was cut off still uses it
			l.pending.remove(lg)
			defer lg.signIn.Tokens.Wipe()
			all.Logins = append(all.Logins, lg.carried())
		}
	}
	l.mu.Unlock()
	l.handoffs.mu.Lock()
	for code, o := range l.handoffs.byCode {
		all.Handoffs = append(all.Handoffs, carriedHandoff{code.carried(), o.source, o.cookie, o.host, o.binding, o.expires})
	}
	l.handoffs.mu.Unlock()
	l.signOuts.mu.Lock()
	for name, o := range l.signOuts.bySecret {
		defer clear(o.idToken)
		all.SignOuts = append(all.SignOuts, carriedSignOut{name, o.provider.Registration(), o.idToken})
	}
	l.signOuts.bySecret = nil
	l.signOuts.mu.Unlock()
	var encoded bytes.Buffer
	if err := gob.NewEncoder(&encoded).Encode(all); err != nil {
		return nil, fmt.Errorf("sign-ins in progress: %w", err)
	}
	return encoded.Bytes(), nil
}

func (lg *login) carried() carriedLogin {
	r := &lg.requirement
	c := carriedLogin{Provider: lg.provider.Registration(), Key: lg.key, Source: lg.source, BindAddrs: lg.bindAddrs,
		Requirement: carriedRequirement{r.Requirement, r.service, r.prompt, r.fresh, r.timed, r.aged, r.extends, r.asked},
		URL:         lg.redirect.url, State: lg.redirect.state, Request: lg.request, Start: lg.start.carried(),
		Browser: lg.browser.carried(), ID: lg.id, Stage: lg.stage, Expires: lg.expires, Since: lg.since,
		Answers: lg.answers, SignIn: lg.signIn}
	c.SignIn.UserInfoError = nil // it has been logged
	if t := lg.redirect.trip; t != nil {
		c.Trip = &carriedTrip{t.to, t.site, t.binding, t.origin, t.further, t.provider, t.renew, t.step}
	}
	if d := lg.device; d != nil {
		c.Device = &carriedDevice{d.code, d.interval, d.next, d.failures}
	}
	for _, s := range lg.secrets {
		c.Secrets = append(c.Secrets, s.carried())
	}
	return c
}

// login returns nil if the provider can no longer complete the sign-in.
func (c *carriedLogin) login(p Provider) *login {
	r := &c.Requirement
	lg := &login{key: c.Key, source: c.Source, bindAddrs: c.BindAddrs, provider: p,
		requirement: requirement{r.Requirement, r.Service, r.Prompt, r.Fresh, r.Timed, r.Aged, r.Extends, r.Asked},
		redirect:    redirect{url: c.URL, state: c.State}, request: c.Request, start: c.Start.secret(),
		browser: c.Browser.secret(), id: c.ID, stage: c.Stage, expires: c.Expires, since: c.Since, answers: c.Answers,
		signIn: c.SignIn}
	if t := c.Trip; t != nil {
		lg.redirect.trip = &trip{t.To, t.Site, t.Binding, t.Origin, t.Further, t.Provider, t.Renew, t.Step}
	}
	if d := c.Device; d != nil {
		devices, allowed := devicesOf(p)
		if !allowed {
			return nil
		}
		lg.device = &device{devices, d.Code, d.Interval, d.Next, d.Failures}
	}
	return lg
}

// ResumeSignIns goes on with the result of TakeSignIns. It leaves out those of providers that are no longer configured.
func (h *Handler) ResumeSignIns(encoded []byte) error {
	var all carried
	if err := gob.NewDecoder(bytes.NewReader(encoded)).Decode(&all); err != nil {
		return fmt.Errorf("sign-ins in progress: %w", err)
	}
	l, providers := h.logins, map[openid.Registration]Provider{}
	for _, p := range h.cfg.Providers() {
		providers[p.Registration()] = p
	}
	for i := range all.Logins {
		if c := &all.Logins[i]; providers[c.Provider] != nil {
			l.resume(c.login(providers[c.Provider]), c.Secrets)
		}
	}
	for _, c := range all.Handoffs {
		l.handoffs.put(c.Code.secret(), handoff{source: c.Source, cookie: c.Cookie, host: c.Host, binding: c.Binding,
			expires: c.Expires})
	}
	for _, c := range all.SignOuts {
		if p := providers[c.Provider]; p != nil {
			l.signOuts.add(c.Secret, signOut{provider: p, idToken: c.IDToken})
		}
	}
	return nil
}

func (l *logins) resume(lg *login, secrets []carriedSecret) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if lg == nil || l.assignSlotLocked(lg) != nil { // it had a slot under the same limits
		return
	}
	l.pending.byKey[lg.key] = lg
	for _, s := range secrets {
		l.pending.register(lg, s.secret())
	}
}
