// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/net/outage"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

// slowDownStep is added to the interval each time when the provider answers slow_down (RFC 8628, section 3.5).
const slowDownStep = 5 * time.Second

// device is the part of a login that only sign-ins with a code on another device have. The client polls the agent, and the agent polls the
// provider, but not more often than the provider wants. Such a login goes from started to exchanging for each poll, and back, and in the end
// to coded: there the session waits for the client.
type device struct {
	provider deviceProvider
	code     string // the provider's device code
	interval time.Duration
	next     time.Time // the provider must not be polled before
	failures int       // since the provider last answered
}

// scheduleNext sets when to poll next. While the provider does not answer, the interval doubles, up to a minute.
func (d *device) scheduleNext(now time.Time) {
	d.next = now.Add(max(d.interval, min(d.interval<<min(d.failures, 8), openid.MaxPollInterval)))
}

func (d *device) pending(now time.Time) *api.DevicePending {
	p := &api.DevicePending{Interval: api.Seconds(max(time.Second, d.next.Sub(now)))}
	if d.failures > 0 {
		p.Problem = "no usable response from the provider; retrying"
	}
	return p
}

// beginDevice starts a sign-in with a code for a client key. It drops another sign-in of the same key.
func (l *logins) beginDevice(ctx context.Context, key session.Key, source netip.Addr, req api.DeviceRequest) (s api.DeviceStarted, err error) {
	defer func() { l.countStart(err) }()
	p, err := l.provider(req.Provider)
	if err != nil {
		return s, err
	}
	devices, allowed := devicesOf(p)
	if !allowed {
		return s, errNoDevice(p)
	}
	if !l.deviceStarts.Allow(source, l.now()) {
		return s, errTooManyLogins
	}
	l.deviceStarts.Add(source, l.now())
	p.WaitReady()
	lg := newLogin(key, source, p, req.BindAddress, l.now())
	a, err := devices.AuthorizeDevice(ctx)
	if err != nil {
		l.cfg.Log.Warn("device sign-in not started", "provider", p.Name(), "client_key_sha256", key, "error", err)
		if errors.Is(err, openid.ErrNoDeviceFlow) {
			return s, errNoDeviceFlow(p)
		}
		if errors.Is(err, openid.ErrNotReady) || outage.Is(err) {
			return s, unavailable(p)
		}
		return s, &api.Error{Code: api.CodeProviderFailed,
			Message: "provider " + p.Name() + " refused the device code sign-in or sent an invalid response",
			Hint: "run `curfew login` from a computer with a browser, or ask your administrator to check the agent's " +
				"log and allow the device grant for the client"}
	}
	now := l.now()
	lg.expires, lg.device = now.Add(a.Lifetime), &device{provider: devices, code: a.DeviceCode, interval: a.Interval, next: now.Add(a.Interval)}
	lg.request.CodeVerifier = a.CodeVerifier
	handle := l.cfg.newSecret()
	if err := l.add(lg, secretOf(forPoll, handle)); err != nil {
		return s, err
	}
	return api.DeviceStarted{Provider: p.Name(), UserCode: a.UserCode, VerificationURI: a.VerificationURI, VerificationURIComplete: a.VerificationURIComplete,
		ExpiresIn: api.Seconds(a.Lifetime), Interval: api.Seconds(a.Interval), Login: handle}, nil
}

// pollDevice returns the session if a user has entered the code, and otherwise how long to wait. It polls the provider if it is time for that.
func (l *logins) pollDevice(ctx context.Context, key session.Key, handle string) (session.Session, *api.DevicePending, error) {
	lg, pending, err := l.claimDevice(key, handle)
	if pending != nil || err != nil {
		return session.Session{}, pending, err
	}
	if err := lg.checkProvider(); err != nil {
		l.drop(lg)
		return session.Session{}, nil, err
	}
	if lg.stage == exchanging { // only this goroutine changes the stage now
		// The client may hang up, but the answer can have tokens.
		pollCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), jose.Timeout)
		s, err := lg.device.provider.PollDevice(pollCtx, lg.device.code, lg.request.CodeVerifier)
		cancel()
		if pending, err := l.recordPoll(lg, s, err); pending != nil || err != nil {
			return session.Session{}, pending, err
		}
	}
	if ctx.Err() != nil { // the client has hung up: the session waits for its next poll
		return session.Session{}, &api.DevicePending{Interval: api.Seconds(time.Second)}, nil
	}
	if !l.take(lg) {
		return session.Session{}, nil, errLoginGone
	}
	defer l.creating.Delete(lg)
	s, err := l.createSession(ctx, lg, session.MethodDevice)
	return s, nil, err
}

// claimDevice returns the sign-in that a client polls for, if it is coded or if the provider must be polled now. In that case it is exchanging,
// and no other client gets it. A handle that comes with another key was stolen: the sign-in ends.
func (l *logins) claimDevice(key session.Key, handle string) (*login, *api.DevicePending, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now()
	lg := l.pending.find(forPoll, handle)
	switch {
	case lg == nil:
		return nil, nil, errLoginGone
	case now.After(lg.expires):
		l.cfg.Counts.Inc(EventLoginExpired)
		l.dropLocked(lg)
		return nil, nil, errCodeNotEntered
	case lg.key != key:
		l.cfg.Counts.Inc(EventCodeWrongKey)
		l.cfg.Log.Warn("device sign-in polled with another key", "client_key_sha256", key, "want", lg.key)
		l.dropLocked(lg)
		return nil, nil, errLoginGone
	case lg.stage == started && !now.Before(lg.device.next):
		lg.stage = exchanging
		return lg, nil, nil
	case lg.stage == coded:
		return lg, nil, nil
	}
	return nil, lg.device.pending(now), nil
}

// recordPoll records the provider's answer to a poll. If it returns neither a value nor an error, the user has signed in.
func (l *logins) recordPoll(lg *login, s openid.SignIn, err error) (*api.DevicePending, error) {
	log := l.cfg.Log.With("provider", lg.provider.Name(), "client_key_sha256", lg.key)
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.pending.has(lg) { // expired or replaced meanwhile
		l.revoke(lg, s)
		return nil, errLoginGone
	}
	now := l.now()
	lg.signIn = s
	if err == nil {
		lg.stage, lg.expires = coded, now.Add(codeTimeout)
		return nil, nil
	}
	d := lg.device
	switch {
	case errors.Is(err, openid.ErrNoAnswer):
		d.failures++
		l.cfg.Counts.Inc(EventDeviceUnanswered)
		log.Warn("no usable response to a poll", "error", err)
	case errors.Is(err, openid.ErrSlowDown):
		d.failures = 0
		d.interval += slowDownStep
	case errors.Is(err, openid.ErrPending):
		d.failures = 0
	default:
		l.dropLocked(lg)
		return nil, l.pollFailed(lg, log, err)
	}
	lg.stage = started
	d.scheduleNext(now)
	return d.pending(now), nil
}

// pollFailed counts and logs an answer that ends a sign-in, and returns the error for the user.
func (l *logins) pollFailed(lg *login, log *slog.Logger, err error) error {
	switch {
	case errors.Is(err, openid.ErrExpired):
		l.cfg.Counts.Inc(EventLoginExpired)
		return errCodeNotEntered
	case errors.Is(err, openid.ErrDenied):
		l.refused(lg, session.Identity{}, EventProviderRefused, err.Error())
		log.Info("provider refused a sign-in", "error", err)
		return &api.Error{Code: api.CodeProviderFailed, Message: "the sign-in was declined at the provider",
			Hint: "if that wasn't you, someone else saw your code; otherwise, run `curfew login --device` again"}
	}
	l.refused(lg, session.Identity{}, EventTokenRefused, err.Error())
	log.Warn("provider's response refused", "error", err)
	return &api.Error{Code: api.CodeProviderFailed, Message: "the provider's response was rejected: " +
		jose.Printable(err.Error()),
		Hint: "run `curfew login --device` again; if that doesn't help, ask your administrator"}
}
