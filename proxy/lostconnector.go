// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"fmt"
	"time"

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
	cancelled, err := r.runCancel(cancel, server)
	unsent := func() bool { return err == errOtherCancels || err != nil && server.dialFailed.Load() }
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
			cancelled, err = r.runCancel(cancel, server)
			pause = min(2*pause, maxConnectorPoll)
		}
	}
	if err != nil {
		err = fmt.Errorf("the cancel has reached the server late, and is not confirmed: %w", err)
	}
	return cancelled, err
}

// lostWithConnector reports whether the stream through a connector had broken during statements, before the hold.
func (h *heldUpstream) lostWithConnector() bool {
	r := h.relay
	return r.service.connector != "" && (!h.before.open || r.talk.connectorCut.Load()) && r.talk.hasStatements()
}
