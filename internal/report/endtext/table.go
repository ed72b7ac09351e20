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
	tellOperator = "Tell the operator."
	tryOrTell    = "Try again later, or tell the operator."
	askOperator  = "Ask the operator if you need it."

	notAllowed  = "policy does not allow you to use SERVICE"
	unreachable = "the upstream of SERVICE cannot be reached"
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
		"this service asks for TLS with a client certificate", signIn},
	session.ReasonUnknownKey: {CertificateUnknown, api.CodeUnknownKey, "no session for this client key", signIn},
	session.ReasonBoundAddress: {CertificateUnknown, api.CodeUnknownKey, "no session for your address",
		`Sign in with "curfew login --bind-address".`},
	session.ReasonAddressShared: denied("several people are signed in from your address", `Use "curfew up".`),
	session.ReasonStepUp: {AccessDenied, api.CodeStepUp, "SERVICE asks for a stronger or newer sign-in",
		`Sign in again with "curfew login --service SERVICE".`},

	// Somebody has decided so.
	session.ReasonDenied:           denied(notAllowed, askOperator),
	session.ReasonPolicy:           denied(notAllowed, askOperator),
	session.ReasonConnectionKilled: denied("an operator has ended this connection", "Your session goes on."),
	session.ReasonGrantRevoked:     denied("your grant for SERVICE was revoked", "Your session goes on."),
	session.ReasonConnectorRemoved: denied("the connector of SERVICE was removed", ""),

	// A limit is reached.
	session.ReasonServiceLimit: expired("connections to SERVICE may not last longer"),
	session.ReasonServiceIdle:  expired("the connection to SERVICE was idle for too long"),
	session.ReasonDrain:        expired("the proxy is shutting down"),
	session.ReasonTooMany:      {InternalError, api.CodeTooMany, "SERVICE has too many connections", tryOrTell},

	// The server is out of reach.
	session.ReasonUpstreamRefused: unavailable(unreachable, tryOrTell),
	session.ReasonUpstreamTimeout: unavailable(unreachable, tryOrTell),
	session.ReasonUpstreamTLS:     unavailable(unreachable, tryOrTell),
	session.ReasonUpstreamLogin:   unavailable("the login at the server of SERVICE has failed", ""),
	session.ReasonUpstreamClosed:  unavailable("the server of SERVICE has closed the connection", connectAgain),
	session.ReasonConnectorAway:   unavailable("the connector of SERVICE is away: its host may be off", tryLater),

	// The node cannot serve.
	session.ReasonNotReady:   unavailable("this node is not ready", tryLater),
	session.ReasonRemoved:    unavailable("this node was removed from its cluster", "Connect to another one."),
	session.ReasonNoMajority: unavailable("this node cannot reach most of its cluster", tryLater),
	session.ReasonNoNews: unavailable("this node has lost touch with its cluster, and your session may have timed out",
		`Try again later, or sign in with "curfew login".`),
	session.ReasonClockStep:      unavailable("this node's clock has jumped past the end of your session", signIn),
	session.ReasonUnknownService: unavailable("this node has no such service", `See "curfew status".`),
	session.ReasonRegister:       unavailable("this node could not tie the connection to your session", tryOrTell),
	session.ReasonInternal:       unavailable("this node has had an internal error", tellOperator),

	// The connection itself has failed.
	session.ReasonClientClosed:     unavailable("your program has closed the connection", connectAgain),
	session.ReasonClientLost:       unavailable("your computer has lost this connection", connectAgain),
	session.ReasonKeepAlive:        unavailable("this node has closed the connection, which had no requests", connectAgain),
	session.ReasonRelayError:       unavailable("the connection to SERVICE has broken at this node", connectAgain),
	session.ReasonDestroyed:        unavailable("this node has ended the connection", connectAgain),
	session.ReasonHandshake:        unavailable("the handshake has failed", "Check the port and the TLS settings."),
	session.ReasonHandshakeTime:    unavailable("the handshake has taken too long", connectAgain),
	session.ReasonNotTCP:           unavailable("this node accepts only plain TCP", "Turn Multipath TCP off."),
	session.ReasonConnectorRefused: unavailable("this node does not accept the connector", tellOperator),

	// Package proxy has these two reasons.
	"no-proxy-header": denied("the load balancer has not passed on your address", tellOperator),
	"untrusted-proxy": unavailable("this node does not trust the load balancer", tellOperator),
}

// byCause has the errors that say more than their reason. The first match counts.
var byCause = []struct {
	cause  error
	reason session.Reason // empty: any
	Text
}{
	{session.ErrSignInTooOld, "",
		denied("your sign-in is too old for SERVICE", `Run "curfew extend", and connect again.`)},
	{session.ErrTimeOver, "", denied("your time for SERVICE is over: policy no longer allows this connection", "")},
	{session.ErrEngineSilent, "", denied("the policy engine of SERVICE has not answered for too long", tellOperator)},
	{ErrNoDecision, "", denied("the policy engine of SERVICE gives no decision", tryOrTell)},
	{session.ErrAccountLost, session.ReasonPolicy, denied("policy no longer gives you this account of SERVICE", "")},
	{session.ErrAccountLost, "", denied("you have just lost an account of SERVICE", "Connect again in two minutes.")},
	{sshpenalty.ErrTurnedAway, "",
		unavailable("the sshd of SERVICE "+sshpenalty.Cause, "Try again later; "+sshpenalty.Advice+".")},
	{session.ErrUnverifiedEmail, "", denied(notAllowed, session.ErrUnverifiedEmail.Error())},
	{ErrNoClusterToken, "", unavailable("the agent has no token for the cluster SERVICE", tellOperator)},
	{ErrClusterTokenRejected, "", unavailable("the cluster SERVICE rejects the agent's token", tellOperator)},
	{ErrUnnamedProvider, "", denied("SERVICE does not know the provider of your session", tellOperator)},
	{ErrSharedPort, "", denied("SERVICE needs no password, and other users may reach this local port",
		"Stop curfew on this computer, upgrade it if it is older than the agent, and start it again.")},
	{session.ErrTooMany, "",
		Text{InternalError, api.CodeTooMany, "your session has too many connections", "Close some of them."}},
}
