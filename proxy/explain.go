// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"errors"
	"strings"
	"unicode"

	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/proxy/internal/wire"
)

// maxNotice is the maximum length of the message and of the hint of a notice, in bytes.
const maxNotice = 160

const signInAgain = `Sign in again with "curfew login".`

// explain returns the notice for a refusal, or for the end of a connection.
func explain(r Refused) wire.Notice {
	n := describe(r)
	n.Kind = noticeKinds[r.Reason]
	return n
}

var noticeKinds = map[session.Reason]wire.Kind{
	session.ReasonNoCertificate:   wire.NoCertificate,
	session.ReasonTooMany:         wire.TooMany,
	session.ReasonUpstreamRefused: wire.Unreachable,
	session.ReasonUpstreamTimeout: wire.Unreachable,
	session.ReasonConnectorAway:   wire.Unreachable,
	session.ReasonUpstreamTLS:     wire.Unreachable,
}

func describe(r Refused) wire.Notice {
	var ended *session.EndedError
	if errors.As(r.Err, &ended) {
		return newNotice("your session has ended: "+ended.End.Explain(), signInAgain)
	}
	if errors.Is(r.Err, session.ErrSignInTooOld) {
		return newNotice("your sign-in is too old for "+r.Service, `Run "curfew extend", and connect again.`)
	}
	if errors.Is(r.Err, session.ErrTimeOver) {
		return newNotice("your time for "+r.Service+" is over: policy no longer allows this connection", "")
	}
	if errors.Is(r.Err, session.ErrEngineSilent) {
		return newNotice("the policy engine of "+r.Service+" has not answered for too long", "Tell the operator.")
	}
	if n, ok := describeAccount(r); ok {
		return n
	}
	switch r.Reason {
	case session.ReasonNoCertificate:
		return newNotice("this service asks for TLS with a client certificate", `Sign in with "curfew login".`)
	case session.ReasonUnknownKey:
		return newNotice("no session for this client key", `Sign in with "curfew login".`)
	case session.ReasonDenied, session.ReasonPolicy:
		if errors.Is(r.Err, session.ErrUnverifiedEmail) {
			return newNotice("policy does not allow you to use "+r.Service, session.ErrUnverifiedEmail.Error())
		}
		return newNotice("policy does not allow you to use "+r.Service, "")
	case session.ReasonStepUp:
		return newNotice(r.Service+" asks for a stronger or newer sign-in", `Sign in again with "curfew login --service `+r.Service+`".`)
	case session.ReasonTooMany:
		return newNotice("too many connections", "")
	case session.ReasonUpstreamRefused, session.ReasonUpstreamTimeout, session.ReasonUpstreamTLS:
		return newNotice("the upstream of "+r.Service+" cannot be reached", "")
	case session.ReasonConnectorAway:
		return newNotice("the connector of "+r.Service+" is away", "Its host may be off. Try again later.")
	case session.ReasonConnectorRemoved:
		return newNotice("the connector of "+r.Service+" was removed", "")
	case session.ReasonConnectionKilled:
		message := "an operator has ended this connection"
		if why, ok := errors.AsType[*session.Refusal](r.Err); ok && why.Err != nil {
			message += ": " + why.Err.Error()
		}
		return newNotice(message, "Your session goes on.")
	case session.ReasonClientLost:
		return newNotice("your computer has lost this connection", "Connect again.")
	case session.ReasonServiceLimit:
		return newNotice("connections to "+r.Service+" may not last longer", "Connect again.")
	case session.ReasonServiceIdle:
		return newNotice("the connection to "+r.Service+" was idle for too long", "Connect again.")
	case session.ReasonBoundAddress:
		return newNotice("no session for your address", `Sign in with "curfew login --bind-address".`)
	case reasonNoProxyHeader:
		return newNotice("the load balancer has not passed on your address", "Tell the operator.")
	case session.ReasonNoMajority:
		return newNotice("this node cannot reach most of its cluster", "Try again later.")
	case session.ReasonNoNews:
		return newNotice("this node has lost touch with its cluster, and your session may have timed out",
			`Try again later, or sign in with "curfew login".`)
	case session.ReasonClockStep:
		return newNotice("this node's clock has jumped past the end of your session", `Sign in with "curfew login".`)
	case session.ReasonNotReady:
		return newNotice("this node is not ready", "Try again later.")
	case session.ReasonRemoved:
		return newNotice("this node was removed from its cluster", "Connect to another one.")
	case session.ReasonDrain:
		return newNotice("the proxy is shutting down", "Connect again.")
	}
	return newNotice(string(r.Reason), "")
}

func newNotice(message, hint string) wire.Notice {
	return wire.Notice{Message: oneLine("curfew: " + message), Hint: oneLine(hint)}
}

// oneLine makes a text safe for every protocol: it replaces control characters, and cuts the text at maxNotice bytes.
func oneLine(text string) string {
	text = strings.Map(func(c rune) rune {
		if unicode.IsControl(c) {
			return ' '
		}
		return c
	}, strings.ToValidUTF8(text, "?"))
	if len(text) <= maxNotice {
		return text
	}
	return strings.ToValidUTF8(text[:maxNotice-3], "") + "..."
}
