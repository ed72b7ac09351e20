// SPDX-License-Identifier: Apache-2.0

//go:build linux

package logins

import (
	"strings"

	"github.com/curfew-proxy/curfew/agent/session"
)

// maxRevocationText limits each text of a revocation in bytes, because a record has little room.
const maxRevocationText = 120

// revocation is the newest end that a provider has caused for the person of a login. It ends no process, but the person
// may be disabled there, so operators must learn what goes on. The table forgets it long before a job may end.
type revocation struct {
	session.End
	// Lifted means that the provider has confirmed the person since, or that the login's session has outlived it.
	Lifted bool `json:"lifted,omitempty"`
	// Recorded means that the audit trail has it.
	Recorded bool `json:"recorded,omitempty"`
}

func (r *revocation) holds() bool { return !r.At.IsZero() && !r.Lifted }

// revocationNow returns the revocation of a stored owner, given the present state of its session.
func (t *Tracker) revocationNow(stored *owner, s *session.Session, isLive bool) revocation {
	end, confirmed := t.Table.RevocationOf(s)

	// A session is live for a moment after the cutoff that ends it has arrived.
	hasJustEnded := stored.Session.Ended == nil && s.Ended != nil && s.Ended.Reason == session.ReasonProvider

	r := stored.Revoked
	if end != nil && (end.At.After(r.At) || hasJustEnded) {
		r = revocation{End: session.End{Reason: end.Reason, By: shorten(end.By), Message: shorten(end.Message), At: end.At}}
	}
	if r.holds() && (isLive || confirmed.After(r.At)) {
		r.Lifted = true
	}
	return r
}

func shorten(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), maxRevocationText)], "")
}
