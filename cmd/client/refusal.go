// SPDX-License-Identifier: Apache-2.0

package client

import (
	"errors"
	"net"

	"github.com/curfew-proxy/curfew/agent/api"
)

// explainRefusal replaces the TLS alerts that the agent sends if a service is down or full, if the time of a
// connection is up, or if an account is lost. Now describes the service, or is zero. Other errors stay as they are.
func explainRefusal(service string, now api.Service, cause error) error {
	// crypto/tls does not export the type of an alert that it has received.
	op, ok := errors.AsType[*net.OpError](cause)
	alert := func(text string) bool { return ok && op.Op == "remote error" && op.Err.Error() == "tls: "+text }
	if alert("expired certificate") {
		return &api.Error{Code: api.CodeUnavailable, Cause: cause, Hint: "connect again",
			Message: "the agent has ended the connection to " + service + ": it was idle or open for too long, " +
				"or the agent stops"}
	}
	if alert("access denied") && now.Protocol == "ssh" && now.Accounts != nil {
		return &api.Error{Code: api.CodeForbidden, Cause: cause,
			Message: "policy refuses " + service + ": a recent certificate may have an account that you have lost",
			Hint:    "for your other accounts, wait two minutes"}
	}
	if alert("access denied") && now.Name != "" { // the rules still allow the service
		return &api.Error{Code: api.CodeForbidden, Cause: cause,
			Message: "policy does not allow this connection to " + service + " now, or its policy engine is down",
			Hint:    "your session goes on; ask the operator if you still need it"}
	}
	if !alert("internal error") {
		return cause
	}
	e := &api.Error{Code: api.CodeUnavailable, Cause: cause, Hint: "try again later, or tell the operator"}
	if now.Away {
		now.Refusal = api.RefusalAway
	}
	switch now.Refusal {
	case api.RefusalAway:
		e.Message = "the connector of " + service + " is away: its host may be off"
	case api.RefusalUpstream:
		e.Message = "the upstream of " + service + " cannot be reached"
	case api.RefusalServiceFull:
		e.Code, e.Message = api.CodeTooMany, service+" has too many connections"
	case api.RefusalSessionFull:
		e.Code, e.Message, e.Hint = api.CodeTooMany, "your session has too many connections", "close some of them"
	default: // an older agent, or another node of the cluster
		e.Message = "the agent cannot serve " + service + " now: the upstream may be down, a limit may be reached, " +
			"or the node may be cut off from its cluster"
		e.Hint = "try again later; the agent's log has the reason"
	}
	return e
}
