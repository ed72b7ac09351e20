// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/agent/identity/tokenstore"
	"github.com/curfew-proxy/curfew/internal/net/outage"
	"github.com/curfew-proxy/curfew/internal/report/page"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// A trial is a sign-in that root begins to see how a provider behaves. It goes the way of all sign-ins, and sends the
// browser to the provider a second time, with a request to authenticate the user again. Then it refreshes the tokens
// once. It makes no session, so it does not matter who opens its link.

const (
	pathTrialDone = pathWeb + "trial"
	maxTrials     = 16
	// trialPause is the least time between the two authentications. Some providers do not ask again within five seconds.
	trialPause = 7 * time.Second
)

// Trial is what a trial has found.
type Trial struct {
	Provider Provider
	URL      string // for the browser
	Done     bool

	// User is nil if the sign-in has failed. Failure says why it has, or why the second request has.
	User          *session.Identity
	Failure       string
	UserInfoError error
	AskedForLess  bool // the provider has refused a part of the first request
	// These are about the latest answer with an error: the code and the text in a redirect, or the error of its code.
	Refusal, Description string
	ExchangeError        error
	ScopesForGroups      string // see openid.Provider.ScopesForGroups

	// ReportsTime and Reauthenticated are about the answer to the second request.
	ReportsTime, Reauthenticated bool

	HasRefreshToken bool
	RefreshError    error
	Refreshed       session.Identity // the user with the groups that a refresh has reported
}

// trial is safe for concurrent use.
type trial struct {
	id      string
	expires time.Time

	mu    sync.Mutex
	found Trial
}

func (t *trial) update(change func(*Trial)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	change(&t.found)
}

// fail ends a trial, unless t is nil.
func (t *trial) fail(message string) {
	if t != nil {
		t.update(func(found *Trial) { found.Done, found.Failure = true, message })
	}
}

// note records the errors of a callback, unless t is nil.
func (t *trial) note(cb callbackRequest, exchangeErr error) {
	if t == nil || cb.err == "" && exchangeErr == nil {
		return
	}

	t.update(func(found *Trial) {
		found.Refusal = cb.err
		found.Description = cb.description
		found.ExchangeError = exchangeErr
	})
}

// trials has the latest trials. It is safe for concurrent use.
type trials struct {
	mu   sync.Mutex
	list []*trial
}

func (ts *trials) add(t *trial) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.list = append(ts.list[max(0, len(ts.list)+1-maxTrials):], t)
}

func (ts *trials) find(id string) *trial {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for _, t := range ts.list {
		if t.id == id {
			return t
		}
	}
	return nil
}

// BeginTrial begins a trial at the provider with a name, or at the only one. It returns an ID for Trial.
func (h *Handler) BeginTrial(provider string) (id string, err error) {
	l := h.logins
	p, err := l.provider(provider)
	if err != nil {
		return "", err
	}
	if p.WaitReady(); !p.Ready() {
		if refusal := outage.Refusal(p); refusal != nil {
			return "", &api.Error{Code: api.CodeUnavailable, Message: "provider " + p.Name() + ": " + refusal.Error(),
				Hint: outage.Hint(refusal, outage.CheckSource)}
		}
		return "", unavailable(p)
	}
	var key session.Key
	_, _ = rand.Read(key[:]) // never fails
	start := l.cfg.newSecret()
	lg := newLogin(key, netip.IPv6Loopback(), p, false, l.now())
	lg.requirement, lg.redirect = requirement{timed: true}, redirect{url: pageURL(p, pathTrialDone)}
	lg.request, lg.start = l.authRequest(lg.requirement), secretOf(forStart, start)
	lg.expires = l.now().Add(openid.SignInTimeout)
	lg.trial = &trial{id: rand.Text(), expires: lg.expires, found: Trial{Provider: p, URL: pageURL(p, pathStart+start)}}
	if err := l.add(lg, lg.start, secretOf(forCallback, lg.request.State)); err != nil {
		return "", err
	}
	l.trials.add(lg.trial)
	return lg.trial.id, nil
}

// Trial returns what a trial has found so far.
func (h *Handler) Trial(id string) (found Trial, err error) {
	t := h.logins.trials.find(id)
	if t == nil {
		return found, &api.Error{Code: api.CodeNotFound, Message: "this trial sign-in is unknown or expired",
			Hint: "run `curfew doctor --sign-in` again"}
	}
	t.update(func(now *Trial) { found = *now })
	if !found.Done && h.logins.now().After(t.expires) {
		found.Done, found.Failure = true, "the browser didn't return from the provider in time"
	}
	return found, nil
}

// continueTrial takes an answer of the provider, and returns where the browser must go next.
func (l *logins) continueTrial(ctx context.Context, lg *login, s openid.SignIn) (string, error) {
	asked := lg.requirement.asked
	if asked.IsZero() {
		l.cfg.Tokens.Discard(tokenstore.Grant{Provider: lg.provider, Tokens: l.tryRefresh(ctx, lg, s)})
		pause := max(trialPause, reuseOf(lg.provider)+rounding)
		wait.For(ctx, min(pause, authenticatedAt(&s).Add(pause).Sub(l.now())))
		return l.askAgain(lg, lg.requirement.withPrompt(l.now()), lg.request.Fallback)
	}
	l.drop(lg)
	l.revoke(lg, s)
	lg.trial.update(func(found *Trial) {
		at := s.Identity.AuthTime
		found.Done, found.ReportsTime = true, !at.IsZero()
		found.Reauthenticated = at.After(found.User.AuthTime) && !authenticatedAt(&s).Before(asked.Add(-rounding))
	})
	return lg.redirect.url, nil
}

// tryRefresh records the first answer of a trial, and refreshes its tokens. It returns the newest tokens.
func (l *logins) tryRefresh(ctx context.Context, lg *login, s openid.SignIn) openid.Tokens {
	tokens, refreshed, err := openid.Tokens{}, s.Identity, errors.New("no refresh token")
	has := len(s.Tokens.Refresh) > 0
	if has {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), jose.Timeout)
		defer cancel()
		refreshed.Groups = nil // to see those that the refresh reports
		tokens, refreshed, err = lg.provider.Refresh(ctx, s.Tokens, refreshed)
	}
	lg.trial.update(func(found *Trial) {
		found.User, found.UserInfoError, found.AskedForLess = &s.Identity, s.UserInfoError, lg.request.Fallback > 0
		found.HasRefreshToken, found.RefreshError, found.Refreshed = has, err, refreshed
		if p, ok := lg.provider.(*openid.Provider); ok {
			found.ScopesForGroups = p.ScopesForGroups(lg.request)
		}
	})
	if tokens.Empty() {
		return s.Tokens
	}
	s.Tokens.Wipe()
	return tokens
}

// trialDone is the last page of a trial.
func trialDone(w http.ResponseWriter, r *http.Request) {
	text := "the trial is finished, and no session was created"
	if code := r.URL.Query().Get("error"); code != "" {
		text = describeRefusal(code)
	}
	page.Write(w, http.StatusOK, "Trial sign-in", text, "the result is in the terminal where you ran `curfew "+
		"doctor --sign-in`")
}
