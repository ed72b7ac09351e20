// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package logins decides when to kill the processes that users started over SSH. A login represents all of one
// session's connections to one service. It belongs to the session's user and outlives the session.
//
//	owner.go       what the kernel's record of a login says about its session
//	tracker.go     claims connections and keeps a copy of the records
//	keepers.go     sends each request to the privileged process or to the ledger
//	ledger.go      the logins behind connectors; ledgerask.go asks their hosts, and ledgerfile.go stores them
//	review.go      the rules for which logins are terminated, and how
//	revocation.go  tracks users whose provider terminated a session
//	orders.go      what a termination request killed, or would kill
//	record.go      what goes into the audit log
//	report.go      describes processes; survivors.go describes those that keep running
//	local.go       "curfew kill --local", which works without the agent
//
// This package never sends signals. Package reaper does that in the privileged process.
package logins

import (
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/bpf/procmark"
	"github.com/curfew-proxy/curfew/internal/session"
)

// owner is procmark.Login.Owner. It stays in the kernel through upgrades, so fields may only be added.
type owner struct {
	// Session is the last extension of the session that has connected. It has only what orders select by.
	Session session.Session `json:"session"`
	Until   session.Instant `json:"until"`   // its absolute deadline
	Service string          `json:"service"` // as its connections name it
	Began   session.Instant `json:"began"`   // the first connection
	// Names mean the person now, besides the subject. They are for "curfew kill --local".
	Names []string `json:"names,omitempty"`
	// Spared is the time of the person's newest kill that the session has outlived, or else of its sign-in.
	Spared time.Time `json:"spared"`
	// WithSession means that the service had Policy.WithSession while the session was live.
	WithSession bool `json:"with_session,omitempty"`
	// SpareShared is that of the service's Policy. It is for "curfew kill --local".
	SpareShared bool `json:"spare_shared,omitempty"`
	// Recorded means that the audit trail has the login's end. Survivors can keep the record for weeks after that.
	Recorded bool       `json:"recorded,omitempty"`
	Revoked  revocation `json:"revoked,omitzero"`
}

// setSession keeps what the owner needs of a session.
func (o *owner) setSession(s *session.Session) {
	o.Until = s.Until
	o.Session = session.Session{
		ID: s.ID, Identity: s.Identity, Method: s.Method, SID: s.SID,
		Created: s.Created, Deadline: s.Deadline, Origin: s.Origin, Born: s.Born, Ends: s.Ends, Validated: s.Validated,
	}
	if s.Ended != nil {
		o.Session.Ended = &session.End{Reason: s.Ended.Reason, By: s.Ended.By, At: s.Ended.At}
	}
}

// encode leaves out the last groups if the record has no room for all.
func (o owner) encode() ([]byte, error) {
	for {
		data, err := json.Marshal(o)
		groups := o.Session.Identity.Groups
		switch {
		case err != nil || len(data) <= procmark.MaxOwner:
			return data, err
		case len(groups) > 0:
			o.Session.Identity.Groups = groups[:len(groups)*9/10]
		case len(o.Names) > 0:
			o.Names = o.Names[:len(o.Names)-1]
		default:
			return nil, errors.New("the user's names are too long for a login record")
		}
	}
}

// decodeOwner returns an owner without a person if the data is damaged. Only an order for everybody ends such a login.
func decodeOwner(l *procmark.Login) (o owner) {
	if json.Unmarshal(l.Owner, &o) != nil {
		return owner{Service: l.Service}
	}
	return o
}

func (o *owner) hasName(name string) bool {
	sameName := func(own string) bool { return session.SameName(own, name) }
	isSubject := session.TrimName(name) == session.TrimName(o.Session.Identity.Subject)
	return isSubject || slices.ContainsFunc(o.Names, sameName)
}

func samePerson(a, b *session.Identity) bool { return a.Issuer == b.Issuer && a.Subject == b.Subject }
