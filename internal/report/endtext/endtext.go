// SPDX-License-Identifier: Apache-2.0

// Package endtext defines what a user is told when a connection is closed or refused. The proxy, the pages for web
// applications, and the client all use its table. It's protocol-independent and doesn't send anything.
package endtext

import (
	"errors"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// Alert is the description of a TLS alert (RFC 8446, section 6.2). It is all that a client without a protocol gets.
type Alert uint8

// Released clients give these their meaning, so a reason must take the one that is true for it.
const (
	CertificateRevoked  Alert = 44  // the session has ended
	CertificateExpired  Alert = 45  // the time of this connection is up; another one will work
	CertificateUnknown  Alert = 46  // there is no session
	AccessDenied        Alert = 49  // policy or an operator does not want this connection; the session goes on
	InternalError       Alert = 80  // the node cannot serve it
	CertificateRequired Alert = 116 // the client has shown no key
)

// ErrNoDecision is in a refusal because a policy engine has failed.
var ErrNoDecision = errors.New("the policy engine returned no decision")

// Errors in a refusal by the service of a Kubernetes cluster.
var (
	ErrNoClusterToken       = errors.New("its token_file cannot be used")
	ErrClusterTokenRejected = errors.New("the cluster rejected the token in token_file")
	ErrUnnamedProvider      = errors.New("this node has no name for the session's identity provider")
	ErrSharedPort           = errors.New("the client is too old, or wasn't aware that its port requires no password")
)

// Text describes one end or refusal.
type Text struct {
	Alert   Alert
	Code    string // of an api.Error
	Message string // a clause in lower case
	Hint    string // a sentence, or empty
}

// Of returns the text for the end or the refusal of a connection to a service. Why has the details, and may be nil.
// Only the message of an operator is quoted from it.
func Of(service string, reason session.Reason, why error) Text {
	if ended, ok := errors.AsType[*session.EndedError](why); ok {
		hint := `Sign in again with "` + phrase.Login + `".`
		switch ended.End.Reason {
		case session.ReasonIdle:
			hint += ` Run long jobs with "curfew connect --keep-active SERVICE -- COMMAND".`
		case session.ReasonLocked:
			hint = `Ask an administrator to lift the lock, then run "` + phrase.Login + `".`
		}
		return Text{CertificateRevoked, api.CodeSessionEnded, phrase.SessionEnded + ": " + ended.End.Explain(), hint}
	}

	t := find(reason, why)
	t.Message = strings.ReplaceAll(t.Message, "SERVICE", service)
	t.Hint = strings.ReplaceAll(t.Hint, "SERVICE", service)

	if closed, ok := errors.AsType[*ClosedError](why); ok && closed.Grant.Name != "" {
		t.Hint = GrantHint(closed.Grant)
	}
	if message := operatorMessage(reason, why); message != "" {
		t.Message += ": " + message
	}
	return t
}

// operatorMessage returns what the person who has ended a connection has said, or "".
func operatorMessage(reason session.Reason, why error) string {
	refusal, ok := errors.AsType[*session.Refusal](why)
	isOrder := reason == session.ReasonConnectionKilled || reason == session.ReasonGrantRevoked
	if !ok || !isOrder || refusal.Err == nil {
		return ""
	}

	// After an upgrade, the old process gets the text with its reason.
	return strings.TrimPrefix(strings.TrimPrefix(refusal.Err.Error(), string(reason)), ": ")
}

func find(reason session.Reason, why error) Text {
	if closed, ok := errors.AsType[*ClosedError](why); ok {
		return denied("SERVICE is "+closed.Error(), "Ask your administrator if you need access now.")
	}

	for _, row := range byCause {
		if errors.Is(why, row.cause) && (row.reason == "" || row.reason == reason) {
			return row.Text
		}
	}

	if t, ok := byReason[reason]; ok {
		return t
	}
	return unavailable(session.End{Reason: reason}.Explain(), "") // of a session, or from a newer process
}

// APIError returns the text in the style of the command line.
func (t Text) APIError() *api.Error {
	hint := t.Hint
	if _, command := shell.CutCommand(hint); command == "" && strings.HasSuffix(hint, ".") {
		hint = strings.ReplaceAll(strings.TrimSuffix(hint, "."), `"`, "`")
	}
	if hint != "" {
		hint = strings.ToLower(hint[:1]) + hint[1:]
	}
	return &api.Error{Code: t.Code, Message: t.Message, Hint: hint}
}
