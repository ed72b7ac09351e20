// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// CheckLocks returns an *api.Error if a lock applies to a user.
func (r *Registry) CheckLocks(user session.Identity) error { return explain(r.Table.CheckLocks(user)) }

// CheckBearer returns an error if a lock or a kill refuses a bearer token. A secret has no time of issue, so only a lock
// refuses it.
func (r *Registry) CheckBearer(user session.Identity, issued time.Time) error {
	if issued.IsZero() {
		return r.Table.CheckLocks(user)
	}
	return cmp.Or(r.Table.CheckToken(user, issued),
		r.checkKilled(NewSession{Identity: user, Method: session.MethodToken}, r.Settings().Issuers))
}

func explainLock(err error) (*api.Error, bool) {
	locked, ok := errors.AsType[*session.LockedError](err)
	if !ok {
		return nil, false
	}
	return &api.Error{Code: api.CodeForbidden, Message: locked.Error(), Cause: locked,
		Hint: "ask an administrator to lift the lock"}, true
}

// Reauthentication returns what a sign-in of a user needs, by a value of session.Facts.Method. Only a browser can ask
// the provider for an authentication, so other sign-ins need a recent one only after a kill.
func (r *Registry) Reauthentication(user session.Identity, sid, method string) session.Reauthentication {
	after := r.Settings().Reauthenticate
	if method != session.MethodBrowser {
		after = slices.DeleteFunc(slices.Clone(after), func(kind string) bool { return kind != session.AfterKill })
	}
	return r.Table.Reauthentication(user, sid, after)
}

// Request returns how to begin a sign-in at an issuer, as long as the user is not known. timed asks for the time of
// the authentication, and prompt for an authentication. A provider that never reports the time gets that prompt at
// once: its first answer would not show whether the user has just entered the password.
func (r *Registry) Request(issuer string) (timed, prompt bool) {
	after := r.Settings().Reauthenticate
	unchecked, ended := r.Table.Unchecked(issuer, after)
	return len(after) > 0, unchecked && ended
}

// checkKilled refuses a person's token with an authentication from before a kill. Tokens without such a time belong
// to machines, unless the provider has reported one for the user before.
func (r *Registry) checkKilled(n NewSession, issuers []string) error {
	if n.Method != session.MethodToken || !slices.Contains(issuers, n.Identity.Issuer) {
		return nil
	}
	need, at := r.Reauthentication(n.Identity, n.SID, n.Method), n.Identity.AuthTime
	if !need.Since.IsZero() && at.Before(need.Since) && (!at.IsZero() || need.Known && need.Timed) {
		return fmt.Errorf("create session: %w", session.ErrNotFresh)
	}
	return nil
}

// authenticatedFact returns the value of session.Facts.Authenticated for a new session.
func authenticatedFact(n NewSession, settings Settings) int64 {
	at := n.AuthTime
	if n.Method == session.MethodToken {
		if !slices.Contains(settings.Issuers, n.Identity.Issuer) { // only machines sign in there
			return 0
		}
		at = n.Identity.AuthTime
	}
	switch {
	case !slices.Contains(settings.Reauthenticate, session.AfterKill):
		return 0
	case at.IsZero():
		return session.AuthenticatedUnknown
	}
	return at.Unix()
}

// isNewMachineToken reports whether a token must have been issued after the last kill of its subject. Other jobs of that
// subject keep the tokens that they have used.
func (r *Registry) isNewMachineToken(n NewSession) bool {
	return n.Method == session.MethodToken && !n.Authenticated.IsZero() && !r.Table.Presented(n.Credential)
}

// locksName reports whether a lock holds a name, at any issuer. The subject that an operator types for a new session
// can be any name of a user.
func (r *Registry) locksName(name string) bool {
	return slices.ContainsFunc(r.Table.Locks(), func(l session.Lock) bool {
		return l.Name != "" && strings.EqualFold(l.Name, name) ||
			slices.ContainsFunc(l.Users, func(i session.Identity) bool { return i.Subject == name })
	})
}

// errLockApplies is the error for an operator who creates a session.
func errLockApplies(cause error) error {
	return &api.Error{Code: api.CodeForbidden, Message: "a lock applies to this subject or one of these groups",
		Hint: "see: curfew locks", Cause: cause}
}

// FreshSince implements identity.Ends.
func (r *Registry) FreshSince(user session.Identity, sid string) time.Time {
	return r.Table.FreshSince(user, sid)
}
