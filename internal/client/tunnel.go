// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/net/stall"
	"github.com/curfew-proxy/curfew/internal/report/endtext"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/tunnel/filler"
)

// Tunnel connects to one service. It is safe for concurrent use.
type Tunnel struct {
	// AllowOtherUsers opens the port of Serve and Run to all users of this computer. Set it before calling them.
	AllowOtherUsers bool

	agent    *Agent      // with the client key
	settings api.Service // when the tunnel was opened
	service  string
	lasting  bool          // see OpenLastingTunnel
	patience time.Duration // of Run with a service that takes no data; 0: deliveryPatience
	input    *inputReports // of the connections that it carries; or nil
	user     *console
}

// OpenTunnel returns a tunnel to a service. Log gets messages for the user about connections that fail. The error is an *EndedError if
// the session has ended.
func OpenTunnel(ctx context.Context, agent *Agent, service string, log io.Writer) (*Tunnel, error) {
	signedIn, err := agent.SignedIn()
	if err != nil {
		return nil, err
	}

	t, err := signedIn.openTunnel(ctx, service, log)
	signedIn.ReportRefusal(ctx, service, err)
	return t, err
}

// openTunnel is OpenTunnel for an agent with a client key.
func (a *Agent) openTunnel(ctx context.Context, service string, log io.Writer) (*Tunnel, error) {
	svc, err := a.Service(ctx, service)
	if err != nil {
		return nil, a.explain(ctx, err)
	}
	if err := stepUp(svc); err != nil {
		return nil, err
	}
	return newTunnel(a, svc, log), nil
}

func newTunnel(signedIn *Agent, s api.Service, log io.Writer) *Tunnel {
	t := &Tunnel{agent: signedIn, settings: s, service: s.Name, user: &console{out: log}}
	t.input = newInputReports(t.tell)
	return t
}

// Dial opens a connection to the service, at the gateway port of one of its nodes. The first read can fail because the
// agent refuses the client key: with TLS 1.3, a client learns that only after the handshake.
func (t *Tunnel) Dial(ctx context.Context) (*tls.Conn, error) {
	return t.dial(ctx, func(raw net.Conn) net.Conn { return requireCloseNotify{raw} })
}

// dialToCarry is Dial for a connection without write deadlines, which the agent keeps open while it is quiet.
func (t *Tunnel) dialToCarry(ctx context.Context) (*tls.Conn, error) {
	marks := append(t.input.marks(ctx, t.agent.Store), filler.ALPN)
	return t.dial(ctx, newPatientConn, marks...)
}

func (t *Tunnel) dial(ctx context.Context, wrap func(net.Conn) net.Conn, marks ...string) (*tls.Conn, error) {
	marks = append(marks, api.ALPNAccounts, api.ALPNKubernetes) // a port is private, unless the user asked otherwise
	return t.agent.dial(ctx, t.agent.toService(t.service), t.service, wrap, marks...)
}

func (t *Tunnel) serveOne(ctx context.Context, socket net.Conn, d *delivery) error {
	defer socket.Close()
	local, framed := newLocalConn(socket), programsFor(t.settings.Protocol).framed
	local.pages = newPageGuard(t.settings, socket)
	resetOnClose(socket, true)
	if framed { // only the death of this process resets it: see closeBroken
		defer resetOnClose(socket, false)
	}
	ctx, release := d.cutIfHeld(ctx, local)
	defer release()
	conn, err := t.dialToCarry(ctx)
	if err != nil {
		explainCtx, cancel := stall.WithHTTPTimeout(ctx, explainTimeout)
		defer cancel()
		err = t.explain(explainCtx, err, nil)
		d.notServed(local, orStopLimit(ctx, err))
		t.agent.refuse(ctx, local, t.settings.Protocol, err)
		return err
	}
	carrying, stop := context.WithCancelCause(ctx)
	defer afterAny(func() { stop(d.await(carrying, local, conn)) }, local.deaf, d.commandEnded, d.stopping)()
	defer stop(nil)

	endedEarly := false
	err = t.carry(carrying, conn, local, func(soFar error) {
		endedEarly = true
		d.awaitingReason.Add(1)
		d.finished(local, framed, orStopLimit(ctx, soFar))
		t.agent.closeBroken(carrying, local, t.settings.Protocol, soFar)
	})

	if local.pages.hasRefused() && !endedEarly {
		return errForeignPage
	}

	stopped := err != nil && err == carrying.Err()
	if stopped && ctx.Err() == nil {
		err = context.Cause(carrying)
	}
	if _, own := err.(*localError); own || errors.Is(err, errDelivered) { // the program knows its own errors
		err = nil
	}
	if endedEarly {
		d.awaitingReason.Add(-1)
	} else {
		d.finished(local, framed, orStopLimit(ctx, err))
		if err != nil && !stopped && ctx.Err() == nil {
			t.agent.closeBroken(carrying, local, t.settings.Protocol, err)
		} else if err == nil && !stopped {
			resetOnClose(socket, false)
		}
	}
	broken, unexplained := err.(*brokenError)
	if s := local.snapshot(); unexplained && !broken.backlog && s.endsWithGoodbye(framed) && s.late <= goodbyeBytes {
		err = nil // nothing to tell the user
	}

	if err == nil && local.snapshot().toldOfEnd {
		return t.agent.endOfSession(ctx)
	}
	return err
}

// explain returns why a connection broke or was refused: the session has ended, policy no longer allows the service, the
// service asks for another sign-in, or a node has another reason. Otherwise it returns cause. Suspect is the tunnel if
// a node may have ended it, or nil.
func (t *Tunnel) explain(ctx context.Context, cause error, suspect *watchedTunnel) error {
	err := t.agent.explain(ctx, cause)
	if e, ok := errors.AsType[*api.Error](cause); err != cause || ok && e.Code == api.CodeUnreachable && t.agent.InCluster() {
		return err
	}
	svc, err := t.agent.via(t.agent.toService(t.service)).Service(ctx, t.service) // only that node knows its refusal
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == api.CodeNotFound {
		if err := t.agent.mustChoose(t.agent.Store.loadCluster(), t.service); err != nil {
			return err
		}
		if closed, ok := errors.AsType[*endtext.ClosedError](err); ok && closed.Grant.Name != "" && suspect != nil {
			if why := suspect.askWhy(ctx); why != nil { // only the node knows whether a grant was revoked, and why
				e.Message = why.Message
			}
		}
		if errors.Is(err, session.ErrSignInTooOld) || errors.As(err, new(*endtext.ClosedError)) {
			return &api.Error{Code: api.CodeForbidden, Cause: cause, Message: e.Message, Hint: e.Hint}
		}
		if errors.Is(cause, errGone) {
			return cause
		}

		message := "policy no longer allows access to " + t.service
		if t.settings.Connector != "" {
			message += ", or its connector was removed"
		}
		return &api.Error{Code: api.CodeForbidden, Cause: cause, Message: message,
			Hint: "your session is still active; ask your administrator if you still need access"}
	}

	asks := stepUp(svc)
	if asks != nil {
		svc = api.Service{} // the step-up explains a denial
	}

	end := explainAlert(t.service, svc, cause)
	if suspect != nil {
		if why := suspect.askWhy(ctx); why != nil && (why.Code != api.CodeStepUp || asks == nil) {
			why.Cause = cause
			end = why
		}
	}

	if asks != nil {
		return withStepUp(end, asks)
	}
	return end
}

// withStepUp joins the end of a connection with the sign-in that the next one needs.
func withStepUp(end, asks error) error {
	explained, ok := errors.AsType[*api.Error](end)
	next, _ := errors.AsType[*api.Error](asks)
	if !ok {
		return errors.Join(end, asks)
	}
	return &api.Error{Code: next.Code, Cause: end, Message: explained.Message + "; " + next.Message, Hint: next.Hint}
}

func (t *Tunnel) say(err error) {
	message := fmt.Sprintf("connection to %s: %v", t.service, err)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Hint != "" {
		message += "; " + e.Hint
	}
	t.tell(message)
}

func (t *Tunnel) tell(message string) { t.user.Notify(message) }

// console is a Messenger that prints each message as a line.
type console struct {
	mu  sync.Mutex // guards out
	out io.Writer
}

func (c *console) Log(message string) { c.Notify(message) }

func (c *console) Notify(message string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fmt.Fprintln(c.out, "curfew:", message)
}
