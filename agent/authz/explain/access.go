// SPDX-License-Identifier: Apache-2.0

package explain

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/session"
)

const (
	sessionText = "the user has a live session"
	timeFormat  = "2006-01-02 15:04:05 MST"
)

// judge says what a new connection of a session would get. It returns false if the table no longer has the session,
// or if it is that of a drill.
func (in *inquiry) judge(id session.ID) (_ api.SessionAccess, found bool) {
	s, conns, err := in.Table.Get(id.String())
	if err != nil || s.Method == session.MethodDrill {
		return api.SessionAccess{}, false
	}

	a := accessOf(s.Identity)
	a.Session = id
	a.Source, a.SourceFrom = in.sourceOf(&s, conns)

	_, err = in.Table.ByID(id)
	gates := append([]gate{newGate("session", sessionText, err), in.lockGate(s.Identity)}, in.gates...)
	d := in.trial.Decide(s, a.Source)
	refusal := firstError(gates)
	if refusal == nil && !d.Interrupted {
		refusal = d.Err
	}

	switch {
	case refusal != nil:
		refuse(&a, refusal)
	case d.Interrupted:
		a.Answer = api.AccessUnknown
		a.Why = fmt.Sprintf("the policy engine didn't respond within the %s allowed for an explanation", workTimeout)
	case !in.at.Before(s.Deadline):
		a.Answer = api.AccessUnknown
		a.Why = "the session expires before that time; a new one with the same claims may be allowed"
		gates[0].Result = api.ConditionUnknown
		gates[0].Detail = "it expires at " + s.Deadline.UTC().Format(timeFormat)
	case d.AssumedRefusal != nil:
		a.Answer = api.AccessUnknown
		a.Why = "the address is unknown; for an assumed address, " + authz.Why(d.AssumedRefusal)
	case d.NeedsSource:
		a.Answer = api.AccessUnknown
		a.Why = "it depends on the source address, and the session has no open connection that provides one"
	default:
		a.Answer = api.AccessAllowed
		a.Limits = in.limits(&s, &d)
	}
	if refusal == nil {
		a.Accounts = d.Accounts
		a.Grants = d.Grants
	}
	if d.AssumedSource && (a.Answer == api.AccessAllowed || in.query.Subject != "") {
		a.Notes = append(a.Notes, fmt.Sprintf("the policy engine was queried with an assumed address of %s or %s",
			authz.AssumedSources[0], authz.AssumedSources[1]))
	}
	if refusal == nil && d.NeedsRequest {
		a.Notes = append(a.Notes, "each request is evaluated separately")
	}

	if in.query.Subject != "" {
		a.Conditions = append(conditionsOf(gates), in.trial.Conditions(s, a.Source, d)...)
		markRefusing(a.Conditions)
		a.Notes = append(a.Notes, in.notes(&s, &a)...)
	}
	return a, true
}

// withoutSession says what is known about a person who is not signed in. Last is their last session, or the zero value.
func (in *inquiry) withoutSession(user session.Identity, last session.Session) api.SessionAccess {
	a := accessOf(user)
	a.Source, a.SourceFrom = in.sourceOf(&last, nil)

	why := errors.New("the user has no live session")
	if end := last.Ended; end != nil {
		why = fmt.Errorf("%w; the last one ended at %s (%s)", why, end.At.UTC().Format(timeFormat), end.Reason)
		user.Groups = last.Identity.Groups
	}
	signedOut := newGate("session", sessionText, session.Refuse(session.ReasonUnknownKey, why))
	lock := in.lockGate(user)
	refuse(&a, cmp.Or(lock.err, signedOut.err))

	if last.Ended == nil && lock.err == nil {
		lock.Result = api.ConditionUnknown
		lock.Detail = "no lock matches the user's names, but a group lock may apply"
	}
	a.Conditions = conditionsOf(append([]gate{signedOut, lock}, in.gates...))

	if last.Ended == nil {
		a.Conditions = append(a.Conditions,
			api.Condition{Kind: "allow", Text: in.service.Allow, Result: api.ConditionUnknown})
		a.Notes = []string{"the user's groups and other claims are unknown until they sign in"}
	} else {
		a.Conditions = append(a.Conditions, in.trial.Conditions(last, a.Source, authz.Decision{})...)
		a.Notes = []string{"locks and rules were evaluated with the claims from the last session; " +
			"the next session's claims may differ"}
	}
	markRefusing(a.Conditions)
	return a
}

func accessOf(user session.Identity) api.SessionAccess {
	return api.SessionAccess{User: user.Label(), Issuer: user.Issuer, Subject: user.Subject}
}

func refuse(a *api.SessionAccess, err error) {
	a.Answer = api.AccessRefused
	a.Reason = string(session.ReasonOf(err))
	a.Why = authz.Why(err)
}

// sourceOf returns the address to try, and where it is from. The address is the zero value if none is known.
func (in *inquiry) sourceOf(s *session.Session, conns []*session.Connection) (netip.Addr, string) {
	switch {
	case in.query.Source.IsValid():
		return in.query.Source, api.SourceGiven
	case len(conns) > 0:
		return newestSource(conns), api.SourceConnection
	case in.query.Sources[s.ID].IsValid():
		return in.query.Sources[s.ID], api.SourceConnection
	case len(s.BindAddrs) > 0:
		return s.BindAddrs[0], api.SourceBound
	}
	return netip.Addr{}, api.SourceNone
}

func newestSource(conns []*session.Connection) netip.Addr {
	return slices.MaxFunc(conns, func(a, b *session.Connection) int { return a.Opened.Compare(b.Opened) }).Source.Addr()
}

// lockGate looks for a lock that is in force now, and still at the time of the question.
func (in *inquiry) lockGate(user session.Identity) gate {
	const text = "the user isn't locked"

	l, locked := in.Table.LockOf(user, in.at)
	if !locked {
		return newGate("lock", text, nil)
	}

	why := "lock " + l.ID
	if l.Group != "" {
		why += fmt.Sprintf(" on group %q", l.Group)
	}
	why += " by " + l.End.By
	if l.For != 0 {
		why += ", until " + l.End.At.Add(l.For).UTC().Format(timeFormat)
	}
	if l.End.Message != "" {
		why += fmt.Sprintf(": %q", l.End.Message)
	}
	return newGate("lock", text, session.Refuse(session.ReasonLocked, errors.New(why)))
}

// limits returns the ends of a new connection, the earliest first.
func (in *inquiry) limits(s *session.Session, d *authz.Decision) []api.AccessLimit {
	list := append([]api.AccessLimit{{At: s.Deadline.UTC(), By: api.LimitSession}}, d.Limits...)
	if limit := in.service.AbsoluteTimeout; limit > 0 {
		list = append(list, api.AccessLimit{At: in.at.Add(limit).UTC(), By: api.LimitService})
	}

	byTime := func(a, b api.AccessLimit) int { return a.At.Compare(b.At) }
	var ofAccounts []api.AccessLimit
	for _, account := range d.Accounts {
		if account.Limit != nil {
			ofAccounts = append(ofAccounts, *account.Limit)
		}
	}
	switch {
	case len(ofAccounts) == 0:
	case in.service.Protocol == config.ProtocolSSH: // a connection can use each of them
		list = append(list, slices.MinFunc(ofAccounts, byTime))
	case len(ofAccounts) == len(d.Accounts):
		list = append(list, slices.MaxFunc(ofAccounts, byTime))
	}

	slices.SortStableFunc(list, byTime)
	return list
}

// notes returns what else can keep a session out, or end its connection.
func (in *inquiry) notes(s *session.Session, a *api.SessionAccess) (list []string) {
	if a.Answer == api.AccessRefused {
		return nil
	}

	idle := func(what string, timeout time.Duration) {
		if timeout > 0 {
			list = append(list, fmt.Sprintf("%s also times out after %s of inactivity", what, timeout))
		}
	}
	idle("the session", s.IdleTimeout)
	idle("a connection", in.service.IdleTimeout)

	if _, connector := api.SplitService(in.name); connector != "" && !in.Agent.ConnectorReady(connector) {
		list = append(list, "the connector is unreachable from this node, so a connection would fail right now")
	}
	if len(in.service.PlainListen) > 0 {
		list = append(list, "the plain (non-TLS) listeners "+in.plainAccess(s, a.Source))
	}
	return list
}

// plainAccess says whom a plain listener takes a client at an address for.
func (in *inquiry) plainAccess(s *session.Session, source netip.Addr) string {
	if !source.IsValid() {
		return "refuse this session: no address is bound to it"
	}

	bound, err := in.Table.ByAddr(source)
	switch {
	case errors.Is(err, session.ErrAddressShared):
		return "refuse " + source.String() + ": sessions of multiple users are bound to it"
	case err != nil:
		return "refuse " + source.String() + ": no live session is bound to it"
	case bound.ID != s.ID:
		return "map " + source.String() + " to another session, " + bound.ID.Short()
	}
	return "map " + source.String() + " to this session"
}

func firstError(gates []gate) error {
	for _, g := range gates {
		if g.err != nil {
			return g.err
		}
	}
	return nil
}

func conditionsOf(gates []gate) (list []api.Condition) {
	for _, g := range gates {
		list = append(list, g.Condition)
	}
	return list
}

// markRefusing marks the conditions that fail, and the parts that make them fail.
func markRefusing(list []api.Condition) {
	for i := range list {
		if c := &list[i]; c.Fails() {
			c.Refuses = true
			markRefusing(c.Parts)
		}
	}
}
