// SPDX-License-Identifier: Apache-2.0

package session

import (
	"errors"
	"strings"
)

// Grant says that a session may use an account of a service's server.
type Grant struct {
	Account  string
	Decision string // its ID in the log of a policy engine; may be empty
	// Timed means that the session has the account only because of a TimedGrant.
	Timed bool
}

// ErrAccountLost says that a connection uses, or could use, an account that policy no longer gives to its session.
var ErrAccountLost = errors.New("policy no longer allows an account")

// maxHolderName keeps a holder within PostgreSQL's 63 bytes for a name.
const maxHolderName = 48

// Holder returns the text that names a user and a session in the logs of servers, such as alice/k3v9q2xw. It has only
// characters that need no quotes.
func Holder(name string, id ID) string {
	name = strings.Map(func(c rune) rune {
		if c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || strings.ContainsRune("@.-:", c) {
			return c
		}
		return '_'
	}, name)
	name = name[:min(len(name), maxHolderName)]
	if id.IsZero() {
		return name
	}
	return name + "/" + id.Short()
}

// CancelUser is the MySQL user with which the agent ends statements that their own accounts cannot end. It logs in with
// a certificate of the service's authority.
const CancelUser = "curfew_cancel"

// CancelProcedure ends the MySQL thread whose ID it gets. To call it is the only privilege of CancelUser.
const CancelProcedure = CancelUser + ".end_thread"
