// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/client/portrefusal"
	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
	"github.com/curfew-proxy/curfew/internal/service/sshrefusal"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// refuse closes a local connection that has got no tunnel. It tells the program why, if its protocol has words.
func (a *Agent) refuse(ctx context.Context, local *localConn, protocol string, why error) {
	tell := programsFor(protocol).refuse
	if tell == nil || ctx.Err() != nil {
		a.closeBroken(ctx, local, protocol, why)
		return
	}
	defer local.Close()

	_ = local.SetDeadline(time.Now().Add(deliverTimeout)) // fails on a closed connection only
	stop := context.AfterFunc(ctx, func() { _ = local.Close() })
	defer stop()

	resetOnClose(local.Conn, true)
	if tell(local.fromStart(), a.reasonFor(why)) != nil {
		return
	}

	// A reset could overtake the reason. Unread input would cause one.
	_ = local.CloseWrite()
	discardInput(local.Conn, refusalPause(protocol))
	resetOnClose(local.Conn, false)
}

// refusalPause returns how long a refused program may be silent before its connection is closed.
func refusalPause(protocol string) time.Duration {
	if protocol == "ssh" { // it reads the reason only after its offer of algorithms
		return deliverTimeout
	}
	return writePause
}

// explainToPostgres tells a PostgreSQL client why its connection has broken. The agent's own goodbye does not reach a
// computer that sleeps.
func (a *Agent) explainToPostgres(local *localConn, protocol string, why error) {
	if _, explained := errors.AsType[*api.Error](why); explained && protocol == "postgres" {
		tcpstate.LimitUnsent(local.Conn, math.MaxInt32)        // the reason must fit behind the unread responses
		_ = local.SetWriteDeadline(time.Now().Add(writePause)) // the program may not read, or be gone
		_ = portrefusal.EndPostgres(local.Conn, local.snapshot().lastAnswer, a.reasonFor(why))
	}
}

// deniedCodes are those of errors that another attempt would meet again.
var deniedCodes = []string{api.CodeSessionEnded, api.CodeUnknownKey, api.CodeNoCertificate, api.CodeForbidden,
	api.CodeStepUp, api.CodeNotFound}

// reasonFor returns an error as a program shows it. If the user has several agents, its hint names this one.
func (a *Agent) reasonFor(why error) portrefusal.Reason {
	reason := portrefusal.Reason{Text: "curfew: " + why.Error()}
	if e, ok := errors.AsType[*api.Error](why); ok {
		reason = portrefusal.Reason{Text: "curfew: " + e.Message, Hint: e.Hint, Denied: slices.Contains(deniedCodes, e.Code)}
	}

	login := phrase.Login + " " + shell.Quote(a.Address.String())
	if len(KnownAgents(a.Store.home)) > 1 && !strings.Contains(describe(why), login) {
		reason.Text = strings.ReplaceAll(reason.Text, phrase.Login, login)
		reason.Hint = strings.ReplaceAll(reason.Hint, phrase.Login, login)
	}
	return reason
}

// sshRefusal returns the message for an SSH client.
func (a *Agent) sshRefusal(why error) []byte { return sshrefusal.Message(a.reasonFor(why).String()) }
