// SPDX-License-Identifier: Apache-2.0

// Package machine decides which tokens from programs are accepted. A token from a platform such as Kubernetes is either
// used to sign in, in which case package registry creates the session, or used as a bearer token for the admin API. No
// token can be both.
package machine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/identity/registry"
	"github.com/curfew-proxy/curfew/internal/net/quota"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/internal/util/counter"
)

// Events that Config.Counts has.
const (
	EventCompleted     = "machine-completed"   // a token has created a session
	EventRefused       = "machine-refused"     // the token is not valid
	EventDenied        = "machine-denied"      // the token is valid, but its subject may not sign in
	EventReplayed      = "machine-replayed"    // the token was used with another key, or is older than the end of its session
	EventUnknownIssuer = "machine-unknown"     // no issuer, or several, are configured for the token
	EventNoKeys        = "machine-unavailable" // the keys of the issuer are not available
	EventLimited       = "machine-limited"     // too many tokens from this source were refused
	EventFailed        = "machine-failed"      // the session could not be created
)

// Sessions is implemented by registry.Registry.
type Sessions interface {
	Create(ctx context.Context, s registry.NewSession) (session.Session, error)
	Newest(key session.Key) (session.Session, error)
	CheckBearer(user session.Identity, issued time.Time) error
}

// Config of an Authenticator.
type Config struct {
	Issuers  []Issuer
	Sessions Sessions
	Log      *slog.Logger
	Counts   *counter.Set
	// Refused records a refused sign-in in the audit trail. Subject is empty if the user is not known. It must not block.
	Refused func(subject string, source netip.Addr, event, message string)
}

// Authenticator creates sessions for machines. It is safe for concurrent use.
//
// Everybody who has a token can present it. So a token creates sessions only for the first client key that it is presented with, as long as
// it is valid, and none after somebody has ended one of them.
type Authenticator struct {
	cfg      Config
	issuers  atomic.Pointer[[]*issuer]
	failures quota.FailureLimit
	paused   atomic.Int32 // requests in a floodPause
}

// New returns an Authenticator without contacting any issuer.
func New(cfg Config) (*Authenticator, error) {
	a := &Authenticator{cfg: cfg}
	a.issuers.Store(new([]*issuer))
	use, err := a.Prepare(cfg.Issuers)
	if err != nil {
		return nil, err
	}
	use()
	return a, nil
}

// Prepare checks a new list of issuers, and returns a function that puts it into use. Issuers whose keys come from the same place keep their
// keys. The function must be called before the next call of Prepare.
func (a *Authenticator) Prepare(configs []Issuer) (use func(), err error) {
	list := make([]*issuer, len(configs))
	for i, c := range configs {
		next, err := newIssuer(c)
		if err != nil {
			return nil, fmt.Errorf("machine %s: %w", c.Name, err)
		}
		for _, old := range *a.issuers.Load() {
			if len(c.Secrets) == 0 && old.cfg.hasSameKeys(&c) {
				next.verifier.Keys = old.verifier.Keys
			}
		}
		list[i] = next
	}
	return func() { a.issuers.Store(&list) }, nil
}

var (
	errNoSession  = errors.New("create session")
	errEndedSince = errors.New("the session was terminated after the token was issued")
)

// SignIn creates a session for the client key of a connection on which a token was presented. The error is an *api.Error for the machine, or
// an internal one.
func (a *Authenticator) SignIn(ctx context.Context, key session.Key, source netip.Addr, req api.LoginToken) (session.Session, error) {
	name := req.Machine
	i, err := a.find(req)
	var s session.Session
	if err == nil {
		name = i.cfg.Name
		s, err = a.createSession(ctx, i, key, source, req.Token)
	}
	if err != nil {
		return session.Session{}, a.refuse(err, s.Identity.Subject, source, "machine", jose.Printable(name), "client_key_sha256", key)
	}
	a.cfg.Counts.Inc(EventCompleted)
	a.cfg.Log.Info("machine signed in", "session", s.ID, "machine", name, "subject", s.Identity.Subject, "source", source)
	return s, nil
}

// refuse records a refused token, and returns the error for its sender. The failure limit only protects the log: a good
// token always passes, because jobs share addresses.
func (a *Authenticator) refuse(err error, subject string, source netip.Addr, logged ...any) error {
	if !a.failures.Allow(source, time.Now()) {
		a.cfg.Counts.Inc(EventLimited)
		return &api.Error{Code: api.CodeTooMany, Message: "too many tokens from this address were refused",
			Hint: "wait a minute; the agent's log shows why they were refused"}
	}

	event, answer := explain(err)
	a.failures.Add(source, time.Now())
	a.cfg.Counts.Inc(event)
	a.cfg.Refused(subject, source, event, jose.Printable(err.Error()))
	a.cfg.Log.With(logged...).Warn("machine token refused", "reason", event, "source", source, "error", jose.Printable(err.Error()))
	return answer
}

// createSession returns the identity of a valid token also with an error.
func (a *Authenticator) createSession(ctx context.Context, i *issuer, key session.Key, source netip.Addr, token string) (session.Session, error) {
	t, err := i.verify(ctx, token)
	if err != nil {
		return session.Session{}, err
	}
	refused := session.Session{Identity: t.identity}
	if err := a.checkEnded(key, t); err != nil {
		return refused, err
	}
	n := registry.NewSession{Identity: t.identity, Key: key, Source: source, Method: session.MethodToken, Authenticated: t.issued, Credential: t.credential, NotAfter: t.expires}
	if i.cfg.OutliveToken {
		n.NotAfter = time.Time{}
	}
	s, err := a.cfg.Sessions.Create(ctx, n)
	if err != nil {
		return refused, fmt.Errorf("%w: %w", errNoSession, err)
	}
	return s, nil
}

// checkEnded refuses a token if somebody has ended the session of its key since it was issued. Machines try again by themselves, and must not
// come back that way. The token of the ended session is refused in any case: the issuer's clock may be ahead.
func (a *Authenticator) checkEnded(key session.Key, t verifiedToken) error {
	s, err := a.cfg.Sessions.Newest(key)
	switch {
	case errors.Is(err, session.ErrUnknownKey), errors.Is(err, session.ErrSuspended):
		return nil
	case err != nil:
		return fmt.Errorf("%w: look up the last one: %w", errNoSession, err)
	case s.Ended == nil || !t.issued.Before(s.Ended.At) && s.Credential != t.credential:
		return nil
	}
	switch s.Ended.Reason {
	case session.ReasonAbsolute, session.ReasonIdle, session.ReasonSuperseded, session.ReasonConflict:
		return nil // it ended by itself, so the machine may sign in again
	}
	return fmt.Errorf("%w: %s", errEndedSince, s.Ended.Reason)
}

// find returns the issuer that the request names or, without a name, the one that the token names. The token is not verified yet.
func (a *Authenticator) find(req api.LoginToken) (*issuer, error) {
	claims, err := jose.Unverified(req.Token)
	if err != nil {
		return nil, err
	}
	iss, err := claims.Text("iss")
	if err != nil {
		return nil, err
	}
	var found []*issuer
	var names []string
	for _, i := range *a.issuers.Load() {
		if isMeant := i.cfg.Name == req.Machine || (req.Machine == "" && i.cfg.Issuer == iss); isMeant && !i.cfg.Bearer {
			found, names = append(found, i), append(names, i.cfg.Name)
		}
	}
	e := &api.Error{Code: api.CodeChooseMachine}
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		e.Message, e.Hint = "multiple machines are configured "+
			"for this issuer", "choose one with --machine: "+strings.Join(names, ", ")
	case req.Machine != "":
		e.Message, e.Hint = fmt.Sprintf("this agent has no machine named %q", jose.Printable(req.Machine)), "ask your "+
			"administrator for the name, which is in the agent's configuration"
	default:
		e.Message, e.Hint = fmt.Sprintf("this agent doesn't accept tokens "+
			"from issuer %q", jose.Printable(iss)), "ask your administrator to add it to machines in the agent's configuration"
	}
	return nil, e
}

// explain returns the event for a refused token, and the error for the machine. That error has no parts of the token except single claims.
func explain(err error) (event string, answer error) {
	refuse := func(event, code, message, hint string) (string, error) {
		return event, &api.Error{Code: code, Message: message, Hint: hint}
	}
	var unknown *api.Error
	var locked *session.LockedError
	switch {
	case errors.As(err, &locked):
		return refuse(EventDenied, api.CodeForbidden, locked.Error(), "ask an administrator to lift the lock")
	case errors.Is(err, jose.ErrNoKeys): // the details are about the agent's network
		return refuse(EventNoKeys, api.CodeUnavailable, "the token issuer's keys "+
			"are unavailable", "try again in a few seconds; see the agent's log for details")
	case errors.Is(err, errDenied): // only the operator may know the rules
		return refuse(EventDenied, api.CodeForbidden, errDenied.Error(), "the agent's log shows which rule refused it")
	case errors.Is(err, session.ErrCredentialUsed):
		return refuse(EventReplayed, api.CodeTokenUsed, "this token was used with another client key", "use the "+
			"key from that sign-in, or get a new token")
	case errors.Is(err, errEndedSince):
		return refuse(EventReplayed, api.CodeTokenUsed, err.Error(), "get a new token")
	case errors.Is(err, session.ErrCutoff):
		return refuse(EventReplayed, api.CodeTokenUsed, "its subject's sessions were terminated after the token was issued",
			"get a new token")
	case errors.Is(err, session.ErrNotFresh):
		return refuse(EventReplayed, api.CodeTokenUsed,
			"the user must reauthenticate, and the token doesn't show that they have",
			"sign in to the issuer again, and get a new token that includes auth_time")
	case errors.Is(err, errNoSession):
		return EventFailed, err
	case errors.As(err, &unknown):
		return EventUnknownIssuer, err
	}
	return refuse(EventRefused, api.CodeTokenRefused, "the token was refused: "+jose.Printable(err.Error()),
		"use a new token whose issuer and audience are listed in the agent's configuration")
}
