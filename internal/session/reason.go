// SPDX-License-Identifier: Apache-2.0

package session

import "strconv"

// Reason says why a session or a connection ended. It is shown to users, logged, and used as a label of metrics.
type Reason string

// Why sessions end.
const (
	ReasonAbsolute    Reason = "absolute-timeout"    // the absolute deadline passed
	ReasonIdle        Reason = "idle-timeout"        // there was no activity for the length of the idle timeout
	ReasonKilled      Reason = "killed"              // an administrator killed the session
	ReasonLocked      Reason = "locked"              // an administrator locked the user out
	ReasonLogout      Reason = "logout"              // the user signed out
	ReasonProvider    Reason = "provider-revoked"    // the identity provider terminated the session
	ReasonPolicy      Reason = "policy-denied"       // policy no longer allows it
	ReasonSuperseded  Reason = "superseded"          // a newer session replaced it
	ReasonCutoff      Reason = "cutoff"              // the session was created before a cutoff; reserved
	ReasonConflict    Reason = "conflict"            // two nodes have conflicting records
	ReasonReplayed    Reason = "credential-replayed" // the session's token was also used with another client key
	ReasonUnvalidated Reason = "not-revalidated"     // the provider didn't confirm the session in time
	ReasonMaintenance Reason = "maintenance"         // an administrator killed the session but spared its processes
)

// ReasonTooManyGroups means that the user has more groups than a session can hold.
const ReasonTooManyGroups Reason = "too-many-groups"

// Why connections end or are refused, beyond the reasons above.
const (
	ReasonClientClosed    Reason = "client-closed"         // the client closed the connection
	ReasonUpstreamClosed  Reason = "upstream-closed"       // the server closed the connection
	ReasonServiceLimit    Reason = "service-limit"         // the service's own timeout expired
	ReasonServiceIdle     Reason = "service-idle"          // the service's own idle timeout expired
	ReasonDrain           Reason = "drain"                 // the agent is shutting down
	ReasonUnknownKey      Reason = "unknown-key"           // there is no session for this client key
	ReasonNoCertificate   Reason = "no-client-certificate" // the client didn't present a certificate
	ReasonDenied          Reason = "denied"                // policy denied access
	ReasonStepUp          Reason = "step-up-required"      // the service requires a stronger or more recent sign-in
	ReasonTooMany         Reason = "too-many"              // a limit was reached
	ReasonHandshake       Reason = "bad-handshake"         // the TLS handshake or preamble failed
	ReasonHandshakeTime   Reason = "handshake-timeout"     // the handshake took too long
	ReasonNotReady        Reason = "not-ready"             // this node hasn't synced its sessions with another node yet
	ReasonRemoved         Reason = "node-removed"          // this node was removed from its cluster
	ReasonNoMajority      Reason = "no-majority"           // the service is strict, and too few nodes are reachable
	ReasonNoNews          Reason = "no-news"               // this node has had no update on the session for too long
	ReasonUnknownService  Reason = "unknown-service"       // no service matches the TLS server name
	ReasonUpstreamRefused Reason = "upstream-refused"      // the upstream is unreachable
	ReasonUpstreamTimeout Reason = "upstream-timeout"      // the upstream didn't respond in time
	ReasonUpstreamTLS     Reason = "upstream-tls"          // the TLS handshake or preamble with the upstream failed
	ReasonUpstreamLogin   Reason = "upstream-login"        // the login to a MySQL server failed
	ReasonRegister        Reason = "register-failed"       // the kernel didn't accept the sockets
	ReasonNotTCP          Reason = "not-plain-tcp"         // the gate can't see this protocol, such as MPTCP
	ReasonBoundAddress    Reason = "address-not-bound"     // on a plain listener, no session is bound to this source
	ReasonAddressShared   Reason = "address-shared"        // on a plain listener, several users are bound to this source
	ReasonRelayError      Reason = "relay-error"           // an I/O error occurred on either leg
	ReasonDestroyed       Reason = "destroyed"             // closed from outside the relay; see the session's reason
	ReasonInternal        Reason = "internal-error"        // a bug; see the log
)

// Reasons that are about connectors.
const (
	ReasonConnectorAway    Reason = "connector-away"    // the connector isn't connected to this node
	ReasonConnectorRemoved Reason = "connector-removed" // an administrator removed the connector, or it was forgotten
	ReasonConnectorRefused Reason = "connector-refused" // a connector's token, certificate, or name was refused
)

// ReasonClockStep means that a node suspended a session because its wall clock jumped past the session's expiration.
const ReasonClockStep Reason = "clock-step"

// ReasonConnectionKilled means that an administrator closed one connection. Its session stays live.
const ReasonConnectionKilled Reason = "connection-killed"

// ReasonGrantRevoked means that a connection depended on a grant that was revoked. Its session stays live.
const ReasonGrantRevoked Reason = "grant-revoked"

// Timeout reports whether this is the reason of a timeout.
func (r Reason) Timeout() bool { return r == ReasonAbsolute || r == ReasonIdle }

var explanations = map[Reason]string{
	ReasonAbsolute:    "it reached its time limit",
	ReasonIdle:        "it was idle for too long",
	ReasonKilled:      "an administrator terminated it",
	ReasonMaintenance: "an administrator terminated it",
	ReasonLocked:      "an administrator locked you out",
	ReasonLogout:      "you signed out",
	ReasonProvider:    "the identity provider terminated it",
	ReasonPolicy:      "policy no longer allows it",
	ReasonSuperseded:  "a newer sign-in replaced it",
	ReasonCutoff:      "an administrator terminated all earlier sessions",
	ReasonConflict:    "the cluster's nodes had conflicting information about it",
	ReasonReplayed:    "its token was also used with another key",
	ReasonUnvalidated: "the identity provider didn't confirm it in time",
	ReasonNoNews:      "this node lost contact with its cluster and will refuse the session until it gets an update",
	ReasonClockStep:   "this node's clock jumped past the session's expiration, which can happen after its host is paused",

	ReasonTooManyGroups: "you're in too many groups, so contact an administrator",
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

// ReasonKeepAlive means that the agent closed a connection to a web application after a period without requests.
const ReasonKeepAlive Reason = "keep-alive-timeout"

// ReasonClientLost means that the client lost its end of a connection, for example because its address changed.
const ReasonClientLost Reason = "client-lost"
