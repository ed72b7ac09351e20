// SPDX-License-Identifier: Apache-2.0

package signals

import "time"

// Transmitter describes a transmitter of security events, and whose sessions it may end. Package config checks the fields.
type Transmitter struct {
	Name     string // in URLs and on the command line
	Issuer   string // the exact claim iss of its events; a URL
	Audience string // the exact claim aud of its events: the name of this agent
	// Issuers are the claims iss in the ID tokens of the users whose sessions it may end. Default: Issuer. A subject without an
	// issuer stands for the users of all of them.
	Issuers    []string
	MaxAge     time.Duration // since the claim iat; transmitters keep events while they cannot deliver them
	JWKSURI    string        // of its keys. Default: in its metadata
	Algorithms []string      // that may sign events. Default: all asymmetric ones
	CA         []byte        // PEM certificates that its certificate is checked against. Default: the system's

	CredentialChange string // what a changed credential does to sessions: Ends, Reconsiders or WantsFresh
	DeviceCompliance string // what a device does to sessions that no longer complies: Ends or Ignores
	Opaque           string // what an identifier of format opaque stands for, if it is the whole subject: MeansSession or MeansUser
	// SessionIDs says whether its identifiers of sessions are the claim sid in ID tokens: IsSID or IsUnknown. Unknown ones are
	// ignored. So an event about one session of a user ends all sessions of the user.
	SessionIDs string

	Tokens  []string // bearer tokens with which it may push events; none: it cannot push
	PollURL string   // from which the agent fetches events (RFC 8936); empty: it does not
	Access  Access   // the agent's credentials, to fetch events and to manage streams
}

// Values of the fields of Transmitter and Provisioner.
const (
	Ends         = "end"
	Reconsiders  = "reconsider"
	WantsFresh   = "fresh"
	Ignores      = "ignore"
	MeansSession = "session"
	MeansUser    = "user"
	IsSID        = "sid"
	IsUnknown    = "unknown"
	IsEmail      = "email"
	IsSubject    = "subject"
)
