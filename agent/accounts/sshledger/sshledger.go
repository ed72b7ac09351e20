// SPDX-License-Identifier: Apache-2.0

// Package sshledger defines the records of issued SSH certificates. Package authz stores them, and package sshcerts
// carries them to other nodes and processes. It contains only types, so that policy doesn't depend on the cluster.
package sshledger

import (
	"net/netip"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/authority"
)

// Life is how long a certificate counts as valid. It has a margin for the time that a signature takes.
const Life = authority.Life + 5*time.Second

// Holder is a person at a service.
type Holder struct {
	Issuer  string `json:"issuer"`
	Subject string `json:"subject"`
	Service string `json:"service"`
}

// Certificate stands for the last one that a session's key has got for an account.
type Certificate struct {
	Account string         `json:"account"`
	Key     session.Key    `json:"key"`
	Source  netip.AddrPort `json:"source"`
	Left    time.Duration  `json:"left"` // negative after its end
	// Shared is the end of the last one that the key could use from another session. It stays on its host.
	Shared session.Instant `json:"-"`
}

// Records has certificates of one holder.
type Records struct {
	Holder       Holder        `json:"holder"`
	Certificates []Certificate `json:"certificates,omitempty"`
	// Complete says that the sender knows all valid certificates that its node has issued.
	Complete bool `json:"complete,omitempty"`
}

// Ledger has the records of this process. It is safe for concurrent use.
type Ledger interface {
	Accounts
	Replica
	Archive
}

// Accounts is the part of a Ledger that decides about one session.
type Accounts interface {
	// Issue returns the accounts for a new certificate, and records it. An empty account means all of the session.
	Issue(s session.Session, service, account string, source netip.AddrPort) ([]string, error)
	// Certified returns those grants of a new connection that it can use with a recorded certificate, but at least one.
	Certified(s session.Session, service string, source netip.AddrPort, grants []session.Grant) []session.Grant
	// InUse reports whether a connection of the session at this node can be logged in to an account.
	InUse(s session.Session, service, account string) bool
}

// Replica is the part of a Ledger that other nodes use.
type Replica interface {
	Valid(Holder) Records // the certificates that work now
	Learn(Records)        // records them like its own; it can wait for a policy engine
}

// Archive is the part of a Ledger that an upgrade uses.
type Archive interface {
	All() []Records
	Restore(Records)
}
