// SPDX-License-Identifier: Apache-2.0

//go:build linux

package revocation

import (
	"context"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// signOnSkew is how far the times of one authentication can differ. SimpleSAMLphp reads its clock anew for the first
// assertion, and sends the stored time in later ones.
const signOnSkew = 2 * time.Second

// EndSignOn finds the sessions that match, live or ended, and ends all live sessions of the same sign-on at the provider. It returns how many
// ended.
//
// Many SAML providers name each of our sessions differently, and report only the newest of them when the user signs out. Sessions belong
// together if they began with the same authentication. Those of one client key belong together, too: the user may have authenticated again
// for a service that asks for it.
func (r *Revoker) EndSignOn(ctx context.Context, who session.Match, end session.End) (int, error) {
	if err := who.Check(); err != nil {
		return 0, err
	}
	var ids []session.ID
	for _, named := range r.all(who.Subject, who.Matches) {
		user := session.Match{Issuer: named.Identity.Issuer, Subject: named.Identity.Subject}
		theirs, signOns := r.all(user.Subject, user.Matches), []time.Time{}
		for _, s := range theirs {
			if s.Key == named.Key && !s.Identity.AuthTime.IsZero() {
				signOns = append(signOns, s.Identity.AuthTime)
			}
		}
		for _, s := range theirs {
			near := func(at time.Time) bool { return s.Identity.AuthTime.Sub(at).Abs() <= signOnSkew }
			if slices.ContainsFunc(signOns, near) {
				ids = append(ids, s.ID)
			}
		}
	}
	return r.endSessions(ctx, ids, end)
}

// FindSessions returns the sessions that match, live and ended.
func (r *Revoker) FindSessions(matches func(*session.Session) bool) []session.Session {
	return r.all("", matches)
}

// NoteLogout notes on all nodes, and on the disk, that a logout message of a provider was carried out.
func (r *Revoker) NoteLogout(issuer, id string, keep time.Duration) error {
	end := session.End{Reason: session.ReasonProvider, By: issuer, At: r.Clock.Wall()}
	_, err := r.EndFor(context.Background(), session.Match{Issuer: issuer, SID: session.LogoutSID(id)}, end, keep)
	return err
}

// LogoutUsed reports whether this node knows of a call of NoteLogout, here or on another node.
func (r *Revoker) LogoutUsed(issuer, id string) bool {
	return r.Table.HasCutoff(issuer, session.LogoutSID(id))
}

// all returns the sessions of a subject that match, live and ended. An empty subject stands for all.
func (r *Revoker) all(subject string, matches func(*session.Session) bool) (list []session.Session) {
	where := func(s session.Session, _ []*session.Connection) bool { return matches(&s) }
	for _, e := range r.Table.Select(session.Selector{Subject: subject, Where: where}, true) {
		list = append(list, e.Session)
	}
	return list
}
