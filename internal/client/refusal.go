// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/net/stall"
	"github.com/curfew-proxy/curfew/internal/report/endtext"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
)

// askWhy returns why a node has ended or refused a tunnel. It returns nil if none has, or if the agent doesn't respond.
func (t *watchedTunnel) askWhy(ctx context.Context) *api.Error {
	node, allNodes := t.node()
	defer node.http.CloseIdleConnections()

	var end api.TunnelEnd
	request := api.TunnelEndRequest{Tunnel: session.TunnelIDOf(t.conn.ConnectionState()), AllNodes: allNodes}
	if node.do(ctx, http.MethodPost, api.PathTunnelEnd, request, &end) != nil || end.Why == nil {
		return nil
	}
	return &api.Error{Code: end.Why.Code, Message: clean(end.Why.Message), Hint: clean(end.Why.Hint)}
}

// mayTellOfEnd reports whether an answer can be the agent's notice that the session has ended. If the service's
// protocol has words for that, the agent uses them and closes the tunnel in order, so only the text sets it apart.
func mayTellOfEnd(answer []byte) bool {
	const longestNotice = 4 << 10
	tail := answer[max(0, len(answer)-longestNotice):]

	// The close frame of a websocket has no room for the advice.
	return bytes.Contains(tail, []byte(phrase.Login)) || bytes.Contains(tail, []byte(phrase.SessionEnded))
}

// endOfSession returns an *EndedError if the agent says that the session has ended, and otherwise nil.
func (a *Agent) endOfSession(ctx context.Context) error {
	ctx, cancel := stall.WithHTTPTimeout(ctx, explainTimeout)
	defer cancel()

	if ended, ok := errors.AsType[*EndedError](a.explain(ctx, nil)); ok {
		return ended
	}
	return nil
}

// alertIn returns the text of the TLS alert in an error, or "". crypto/tls does not export the type of such an error.
func alertIn(err error) string {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" {
		return op.Err.Error()
	}
	return ""
}

// refusals has the values of api.Service.Refusal.
var refusals = map[string]*session.Refusal{
	api.RefusalAway:        {Reason: session.ReasonConnectorAway},
	api.RefusalUpstream:    {Reason: session.ReasonUpstreamRefused},
	api.RefusalServiceFull: {Reason: session.ReasonTooMany},
	api.RefusalSessionFull: {Reason: session.ReasonTooMany, Err: session.ErrTooMany},
}

// explainAlert says what a TLS alert can mean, if askWhy has no answer. Now describes the service, or is zero. Other
// errors stay as they are.
func explainAlert(service string, now api.Service, cause error) error {
	is := func(alert endtext.Alert) bool { return alertIn(cause) == tls.AlertError(alert).Error() }
	if now.Away {
		now.Refusal = api.RefusalAway
	}

	switch refusal := refusals[now.Refusal]; {
	case is(endtext.CertificateExpired):
		return &api.Error{Code: api.CodeUnavailable, Cause: cause, Hint: "connect again",
			Message: "the agent closed the connection to " + service +
				": it was idle or open for too long, or the agent is shutting down"}

	case is(endtext.AccessDenied) && now.Name != "": // the rules still allow the service
		hint := "your session is still active; ask your administrator if you still need access"
		if now.Protocol == "ssh" && now.Accounts != nil {
			hint = "if you just lost access to an account, wait two minutes before using your other accounts"
		}
		return &api.Error{Code: api.CodeForbidden, Cause: cause, Hint: hint,
			Message: "this connection to " + service +
				" is currently blocked by an administrator or by policy, or the policy engine is down"}

	case is(endtext.InternalError) && refusal != nil:
		e := endtext.Of(service, refusal.Reason, refusal).APIError()
		e.Cause = cause
		return e

	case is(endtext.InternalError):
		return &api.Error{Code: api.CodeUnavailable, Cause: cause, Hint: "try again; the reason is in the agent's log",
			Message: "the agent closed or refused the connection to " + service + " without giving a reason"}
	}
	return cause
}
