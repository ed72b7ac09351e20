// SPDX-License-Identifier: Apache-2.0

//go:build linux

package logins

import (
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// maxRevocationText limits each text of a revocation in bytes, because a record has little room.
const maxRevocationText = 120

// revocation is the newest end that a provider has caused for the person of a login. It ends no process, but the person
// may be disabled there, so operators must learn what goes on. The table forgets it long before a job may end.
type revocation struct {
	session.End
	// Lifted means that the provider has confirmed the person since.
	Lifted bool `json:"lifted,omitempty"`
	// Recorded means that the audit trail has it.
	Recorded bool `json:"recorded,omitempty"`
}

func (r *revocation) holds() bool { return !r.At.IsZero() && !r.Lifted }

// revocationNow brings the revocation of a login up to date. Its session is not live.
func (t *Tracker) revocationNow(r revocation, s *session.Session) revocation {
	end, confirmed := t.Table.RevocationOf(s)
	if end != nil && end.At.After(r.At) {
		r = revocation{Reason: end.Reason, At: end.At}
		r.By = listing.Prefix(end.By, maxRevocationText)
		r.Message = listing.Prefix(end.Message, maxRevocationText)
	}
	if r.holds() && confirmed.After(r.At) {
		r.Lifted = true
	}
	return r
}
