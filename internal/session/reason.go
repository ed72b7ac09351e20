// SPDX-License-Identifier: Apache-2.0

package session

import "strconv"

// Reason says why a session or a connection ended. It is shown to users, logged, and used as a label of metrics.
type Reason string

// Why sessions end.
const (
	ReasonAbsolute    Reason = "absolute-timeout"    // the absolute deadline passed
	ReasonIdle        Reason = "idle-timeout"        // no activity for the idle timeout
	ReasonKilled      Reason = "killed"              // an operator's kill
	ReasonLocked      Reason = "locked"              // an operator's lock
	ReasonLogout      Reason = "logout"              // the user signed out
	ReasonProvider    Reason = "provider-revoked"    // the identity provider ended it
	ReasonPolicy      Reason = "policy-denied"       // policy no longer allows it
	ReasonSuperseded  Reason = "superseded"          // a newer session took its place
	ReasonCutoff      Reason = "cutoff"              // created before a cutoff; reserved
	ReasonConflict    Reason = "conflict"            // the records of two nodes contradict each other
	ReasonReplayed    Reason = "credential-replayed" // its token was also used with another client key
	ReasonUnvalidated Reason = "not-revalidated"     // the provider did not confirm it for too long
	ReasonMaintenance Reason = "maintenance"         // an operator's kill that spares processes
)

// ReasonTooManyGroups means that the user has more groups than a session can hold.
const ReasonTooManyGroups Reason = "too-many-groups"

// Why connections end or are refused, beyond the reasons above.
const (
	ReasonClientClosed    Reason = "client-closed"         // the client has closed the connection
	ReasonUpstreamClosed  Reason = "upstream-closed"       // the server has closed it
	ReasonServiceLimit    Reason = "service-limit"         // the service's own timeout
	ReasonServiceIdle     Reason = "service-idle"          // the service's own idle timeout
	ReasonDrain           Reason = "drain"                 // the agent is shutting down
	ReasonUnknownKey      Reason = "unknown-key"           // no session for this client key
	ReasonNoCertificate   Reason = "no-client-certificate" // the client has shown no certificate
	ReasonDenied          Reason = "denied"                // policy says no
	ReasonStepUp          Reason = "step-up-required"      // the service asks for a stronger or fresher sign-in
	ReasonTooMany         Reason = "too-many"              // a limit is reached
	ReasonHandshake       Reason = "bad-handshake"         // TLS or preamble error
	ReasonHandshakeTime   Reason = "handshake-timeout"     // too slow
	ReasonNotReady        Reason = "not-ready"             // this node has not compared its sessions with another yet
	ReasonRemoved         Reason = "node-removed"          // this node was removed from its cluster
	ReasonNoMajority      Reason = "no-majority"           // strict service: too few nodes of the cluster answer
	ReasonNoNews          Reason = "no-news"               // this node has had no news of the session for too long
	ReasonUnknownService  Reason = "unknown-service"       // no service for this SNI
	ReasonUpstreamRefused Reason = "upstream-refused"      // the upstream cannot be reached
	ReasonUpstreamTimeout Reason = "upstream-timeout"      // the upstream has not answered in time
	ReasonUpstreamTLS     Reason = "upstream-tls"          // TLS, or the preamble before it, towards the upstream
	ReasonUpstreamLogin   Reason = "upstream-login"        // the login at a MySQL server has failed
	ReasonRegister        Reason = "register-failed"       // the kernel did not take the sockets
	ReasonNotTCP          Reason = "not-plain-tcp"         // for example MPTCP, which the gate does not see
	ReasonBoundAddress    Reason = "address-not-bound"     // plain listener: no session is bound to this source
	ReasonAddressShared   Reason = "address-shared"        // plain listener: sessions of several people are bound to this source
	ReasonRelayError      Reason = "relay-error"           // an I/O error on either leg
	ReasonDestroyed       Reason = "destroyed"             // ended from outside the relay; see the session's reason
	ReasonInternal        Reason = "internal-error"        // a bug; see the log
)

// Reasons that are about connectors.
const (
	ReasonConnectorAway    Reason = "connector-away"    // the connector has no connection to this node
	ReasonConnectorRemoved Reason = "connector-removed" // an operator has removed the connector, or it was forgotten
	ReasonConnectorRefused Reason = "connector-refused" // a connector was refused, for its token, certificate or name
)

// ReasonClockStep means that a node has suspended a session, because its wall clock has jumped past the session's end.
const ReasonClockStep Reason = "clock-step"

// ReasonConnectionKilled means that an operator has ended one connection. Its session goes on.
const ReasonConnectionKilled Reason = "connection-killed"

// ReasonGrantRevoked means that a connection needed a grant, and somebody has revoked that. Its session goes on.
const ReasonGrantRevoked Reason = "grant-revoked"

// Timeout reports whether this is the reason of a timeout.
func (r Reason) Timeout() bool { return r == ReasonAbsolute || r == ReasonIdle }

var explanations = map[Reason]string{
	ReasonAbsolute:    "its time was up",
	ReasonIdle:        "it was idle for too long",
	ReasonKilled:      "an operator ended it",
	ReasonMaintenance: "an operator ended it",
	ReasonLocked:      "an operator has locked you out",
	ReasonLogout:      "you signed out",
	ReasonProvider:    "the identity provider ended it",
	ReasonPolicy:      "policy no longer allows it",
	ReasonSuperseded:  "a newer sign-in replaced it",
	ReasonCutoff:      "an operator ended all earlier sessions",
	ReasonConflict:    "the nodes of the cluster had contradicting information about it",
	ReasonReplayed:    "its token was also used with another key",
	ReasonUnvalidated: "the identity provider has not confirmed it for too long",
	ReasonNoNews:      "this node has lost touch with its cluster, and refuses the session until it has news",
	ReasonClockStep:   "this node's clock has jumped past the session's end, as after a pause of its host",

	ReasonTooManyGroups: "you are in too many groups, so ask the operator",
}

// Explain says for a user why the session has ended. It goes on after "your session has ended: ".
func (e End) Explain() string {
	why := string(e.Reason)
	if text, ok := explanations[e.Reason]; ok {
		why = text + " (" + why + ")"
	}
	if e.Message != "" {
		why += ": " + strconv.Quote(e.Message)
	}
	return why
}

// ReasonKeepAlive means that the agent has closed a connection to a web application that had no request for a while.
const ReasonKeepAlive Reason = "keep-alive-timeout"

// ReasonClientLost means that the client has lost its end of a connection, for example with its address.
const ReasonClientLost Reason = "client-lost"
