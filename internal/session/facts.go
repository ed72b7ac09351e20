// SPDX-License-Identifier: Apache-2.0

package session

import (
	"net/netip"
	"reflect"
)

// Facts are the properties of a session that never change. To remember something else about sessions, add a field here: the
// table returns it, the store keeps it, and other nodes get it.
type Facts struct {
	// Method is how the user signed in: one of the constants.
	Method string `json:"method,omitempty"`
	// SID is the session at the provider to which this one belongs (OpenID Connect: sid), or empty.
	SID string `json:"sid,omitempty"`
	// Credential is the token with which the session was created, if only one client key can use it.
	Credential Credential `json:"credential,omitzero"`
	// BindAddrs are source addresses admitted to plain listeners without a client key.
	BindAddrs []netip.Addr `json:"bind_addrs,omitempty"`
	// Supersedes is the session whose connections this one took over.
	Supersedes ID `json:"supersedes,omitzero"`
	// Generation is the number of takeovers that led to this session.
	Generation uint32 `json:"generation,omitzero"`
	// Authenticated is when the provider authenticated the user, in seconds since 1970 by the clock of the node. It is
	// AuthenticatedUnknown if the provider did not say, and zero if a kill needs no new authentication. For the
	// first use of a machine's token, it is the time of issue.
	Authenticated int64 `json:"authenticated,omitzero"`
	// Creator is the administrator who created the session, with names only. It is nil for root, and for sign-ins.
	Creator *Identity `json:"creator,omitempty"`
	// Applications are the names of the web applications that the session has used, sorted. Unlike the other facts,
	// this list grows: see Table.NoteApplication.
	Applications []string `json:"applications,omitempty"`
}

// commonFacts are facts without anything but the method. Sessions share them to save memory.
var commonFacts = []*Facts{{}, {Method: MethodBrowser}, {Method: MethodDevice}, {Method: MethodToken}, {Method: MethodControl}}

// shared returns the same facts in the memory of other sessions, if possible, or a copy.
func (f Facts) shared() *Facts {
	for _, c := range commonFacts {
		if f.Method == c.Method && reflect.DeepEqual(&f, c) {
			return c
		}
	}
	return &f
}

// AuthenticatedUnknown is a value of Facts.Authenticated.
const AuthenticatedUnknown = -1
