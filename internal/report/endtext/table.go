// SPDX-License-Identifier: Apache-2.0

package endtext

import (
	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/service/sshpenalty"
	"github.com/curfew-proxy/curfew/internal/session"
)

const (
	signIn       = `Sign in with "curfew login".`
	connectAgain = "Connect again."
	tryLater     = "Try again later."
	tellOperator = "Contact your administrator."
	tryOrTell    = "Try again later, or contact your administrator."
	askOperator  = "Ask your administrator if you need access."

	notAllowed  = "policy does not allow you to use SERVICE"
	unreachable = "the upstream for SERVICE is unreachable"
)

func denied(message, hint string) Text { return Text{AccessDenied, api.CodeForbidden, message, hint} }

func expired(message string) Text {
	return Text{CertificateExpired, api.CodeUnavailable, message, connectAgain}
}

func unavailable(message, hint string) Text {
	return Text{InternalError, api.CodeUnavailable, message, hint}
}

// byReason has each reason of a connection. session.End.Explain has those of sessions. SERVICE stands for a name.
var byReason = map[session.Reason]Text{
	// The user is not signed in, or not well enough.
	session.ReasonNoCertificate: {CertificateRequired, api.CodeNoCertificate,
		"this service requires TLS with a client certificate", signIn},
	session.ReasonUnknownKey: {CertificateUnknown, api.CodeUnknownKey, "no session for this client key", signIn},
	session.ReasonBoundAddress: {CertificateUnknown, api.CodeUnknownKey, "no session for your address",
		`Sign in with "curfew login --bind-address".`},
	session.ReasonAddressShared: denied("multiple users are signed in from your address", `Use "curfew up".`),
	session.ReasonStepUp: {AccessDenied, api.CodeStepUp, "SERVICE requires a stronger or more recent sign-in",
		`Sign in again with "curfew login --service SERVICE".`},

	// Somebody has decided so.
	session.ReasonDenied:           denied(notAllowed, askOperator),
	session.ReasonPolicy:           denied(notAllowed, askOperator),
	session.ReasonConnectionKilled: denied("an administrator closed this connection", "Your session is still active."),
	session.ReasonGrantRevoked:     denied("your grant for SERVICE was revoked", "Your session is still active."),
	session.ReasonConnectorRemoved: denied("the connector for SERVICE was removed", ""),

	// A limit is reached.
	session.ReasonServiceLimit: expired("the connection to SERVICE reached its time limit"),
	session.ReasonServiceIdle:  expired("the connection to SERVICE was idle for too long"),
	session.ReasonDrain:        expired("the proxy is shutting down"),
	session.ReasonTooMany:      {InternalError, api.CodeTooMany, "SERVICE has too many connections", tryOrTell},

	// The server is out of reach.
	session.ReasonUpstreamRefused: unavailable(unreachable, tryOrTell),
	session.ReasonUpstreamTimeout: unavailable(unreachable, tryOrTell),
	session.ReasonUpstreamTLS:     unavailable(unreachable, tryOrTell),
	session.ReasonUpstreamLogin:   unavailable("the login to the server for SERVICE failed", ""),
	session.ReasonUpstreamClosed:  unavailable("the server for SERVICE closed the connection", connectAgain),
	session.ReasonConnectorAway:   unavailable("the connector for SERVICE is unreachable: its host may be down", tryLater),

	// The node cannot serve.
	session.ReasonNotReady:   unavailable("this node is not ready", tryLater),
	session.ReasonRemoved:    unavailable("this node was removed from its cluster", "Connect to another node."),
	session.ReasonNoMajority: unavailable("this node can't reach a majority of its cluster", tryLater),
	session.ReasonNoNews: unavailable("this node lost contact with its cluster, and your session may have timed out",
		`Try again later, or sign in with "curfew login".`),
	session.ReasonClockStep:      unavailable("this node's clock jumped past your session's expiration time", signIn),
	session.ReasonUnknownService: unavailable("this node has no such service", `See "curfew status".`),
	session.ReasonRegister:       unavailable("this node couldn't associate the connection with your session", tryOrTell),
	session.ReasonInternal:       unavailable("this node encountered an internal error", tellOperator),

	// The connection itself has failed.
	session.ReasonClientClosed:     unavailable("your program closed the connection", connectAgain),
	session.ReasonClientLost:       unavailable("your computer lost this connection", connectAgain),
	session.ReasonKeepAlive:        unavailable("this node closed the connection because it had no requests", connectAgain),
	session.ReasonRelayError:       unavailable("the connection to SERVICE failed on this node", connectAgain),
	session.ReasonDestroyed:        unavailable("this node closed the connection", connectAgain),
	session.ReasonHandshake:        unavailable("the handshake failed", "Check the port and the TLS settings."),
	session.ReasonHandshakeTime:    unavailable("the handshake timed out", connectAgain),
	session.ReasonNotTCP:           unavailable("this node accepts only plain TCP", "Turn off Multipath TCP."),
	session.ReasonConnectorRefused: unavailable("this node refused the connector", tellOperator),

	// Package proxy has these two reasons.
	"no-proxy-header": denied("the load balancer didn't forward your address", tellOperator),
	"untrusted-proxy": unavailable("this node does not trust the load balancer", tellOperator),
}

// byCause has the errors that say more than their reason. The first match counts.
var byCause = []struct {
	cause  error
	reason session.Reason // empty: any
	Text
}{
	{session.ErrSignInTooOld, "",
		denied("SERVICE requires a more recent sign-in", `Run "curfew extend", then connect again.`)},
	{session.ErrTimeOver, "", denied("your access to SERVICE has expired: policy no longer allows this connection", "")},
	{session.ErrEngineSilent, "", denied("the policy engine for SERVICE has been unresponsive for too long", tellOperator)},
	{ErrNoDecision, "", denied("the policy engine for SERVICE returned no decision", tryOrTell)},
	{session.ErrAccountLost, session.ReasonPolicy, denied("policy no longer allows you to use this account on SERVICE", "")},
	{session.ErrAccountLost, "", denied("you just lost access to an account on SERVICE", "Connect again in two minutes.")},
	{sshpenalty.ErrTurnedAway, "",
		unavailable("sshd on SERVICE "+sshpenalty.Cause, "Try again later; "+sshpenalty.Advice+".")},
	{session.ErrUnverifiedEmail, "", denied(notAllowed, session.ErrUnverifiedEmail.Error())},
	{ErrNoClusterToken, "", unavailable("the agent has no token for the SERVICE cluster", tellOperator)},
	{ErrClusterTokenRejected, "", unavailable("the SERVICE cluster rejected the agent's token", tellOperator)},
	{ErrUnnamedProvider, "", denied("SERVICE doesn't recognize your session's identity provider", tellOperator)},
	{ErrSharedPort, "", denied("SERVICE requires no password, and other users may be able to reach this local port",
		"Stop curfew on this computer, upgrade it if it's older than the agent, and start it again.")},
	{session.ErrTooMany, "",
		Text{InternalError, api.CodeTooMany, "your session has too many connections", "Close some of them."}},
}
