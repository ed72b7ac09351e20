// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
	"time"

	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/proxy/internal/wire"
)

// A server goes on with its statements when its connector crashes, or is out of reach. So their cancel waits for that
// connector, also beyond the end of the session. A stand-in is of no use: the same address can be another server there.
// Until the server has got a cancel, the connection stays with its session, and a kill reports the statements.

const (
	// lostConnectorTime limits these waits. A connector that has lost its key never returns.
	lostConnectorTime = 10 * time.Minute
	// The pause between two looks for the connector grows with each attempt that fails.
	connectorPoll    = 500 * time.Millisecond
	maxConnectorPoll = 5 * time.Second
)

// deliverCancel is runCancel, and repeats it until it has passed the service's connector, or ctx is done.
func (r *relay) deliverCancel(ctx context.Context, cancel wire.Cancel, server *heldUpstream) (int, error) {
	cancelled, err := r.runCancel(ctx, cancel, server)
	unsent := func() bool { return err == errOtherCancels || broken(err) || err != nil && server.unreached.Load() }
	if r.service.connector == "" || !unsent() {
		return cancelled, err
	}
	r.proxy.log.Warn("a cancel waits for its connector", "session", r.record.Session(), "service", r.service.Name,
		"connection", r.id, "error", err)
	for pause := connectorPoll; unsent(); {
		select {
		case <-ctx.Done():
			return 0, err
		case <-time.After(pause):
		}
		if !r.proxy.cfg.Connectors.Away(r.service.connector, *r.route) { // a dial would hold up other cancels
			cancelled, err = r.runCancel(ctx, cancel, server)
			pause = min(2*pause, maxConnectorPoll)
		}
	}
	if err != nil {
		err = fmt.Errorf("after the wait for the connector: %w", err)
	}
	return cancelled, err
}

// broken reports whether a cancel has lost its own connection. A refused login is not repeated: that can lock an account.
func broken(result error) bool {
	return isReset(result) || errors.Is(result, io.ErrUnexpectedEOF) || errors.Is(result, os.ErrDeadlineExceeded)
}

// delivered reports whether a cancel with this result has reached the server, or has found that it is down.
func delivered(result error) bool {
	return result == nil || errors.Is(result, wire.ErrUnconfirmed) || errors.Is(result, syscall.ECONNREFUSED)
}

// keepUncancelled delays the release of a connection whose statements no cancel has reached, so that a kill still
// reports them. Call it when the upstream's socket is reset.
func (r *relay) keepUncancelled(reason session.Reason) {
	x := &r.cancellation
	if r.service.connector == "" || x.result.MayRun == 0 {
		return
	}
	r.freePlace() // a stand-in can use it
	if r.talk.hasStatements() {
		r.record.SetCause(cmp.Or(r.record.Cause(), reason)) // its limits can still expire
		r.talk.setStalled(true)                             // no answer can come, so the session may become idle
		<-x.kept
	}
}

// endsWithAlert reports whether encrypted records end with one that has the size of close_notify.
func endsWithAlert(records []byte) bool {
	const size = 2 + 1 + 16 // the alert, its type and the tag
	last := records[max(0, len(records)-recordHeader-size):]
	return bytes.HasPrefix(last, []byte{typeApplication, 3, 3, 0, size})
}
