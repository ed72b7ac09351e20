// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
)

// A program that writes and closes leaves its data in buffers, and never learns what becomes of it. So a tunnel goes on
// until the service has answered the last bytes, or has closed its side.

// Limits on delivering the data of a program that has gone.
const (
	deliveryPatience = 30 * time.Second // without progress
	failedPatience   = 2 * time.Second  // the same after a command has failed or was interrupted
	deliveryLimit    = 10 * time.Minute // in all, because a child of the command can send for ever
	progressPause    = 2 * time.Second  // the longest pause of a service that reports its progress with an upload
	deliveryPoll     = 10 * time.Millisecond
)

// backlogBytes is less than a full receive buffer. A reset drops only data that did not fit into that buffer.
const backlogBytes = tcpstate.Backlog

// goodbyeBytes is enough for a last message and the end of a program's own TLS.
const goodbyeBytes = 256

// closeNotifyBytes is the length of the record that ends a stream in TLS 1.3. It is no data of the program.
const closeNotifyBytes = 24

var (
	errDelivered   = errors.New("nothing is left to deliver")
	errUnconfirmed = errors.New("the service neither responded to the last bytes nor closed the connection")
)

// delivery follows the connections of one local port. The zero value is for a port without a command. It is safe for
// concurrent use.
type delivery struct {
	commandEnded context.Context // done when the command has ended; nil without a command
	stopping     context.Context // without a command: done when the user closes the port
	patience     atomic.Int64    // a time.Duration; 0: deliveryPatience

	awaitingReason atomic.Int32 // the number of ended connections that the agent has yet to explain

	mu     sync.Mutex // guards the fields below
	unseen error      // the first loss that the command could not notice
	seen   error      // a loss that the command could notice; nil if it has connected again since
	seenAt time.Time
}

// await is for a connection whose program has gone, or whose port is closed. It returns when the connection need not
// wait any longer: with errDelivered or errUnconfirmed. Remote is the connection to the agent.
func (d *delivery) await(ctx context.Context, local *localConn, remote net.Conn) error {
	answeredHalfClose := local.snapshot().late > 0 && !hasHappened(local.deaf)
	tick := time.NewTicker(deliveryPoll) // there is no event for acknowledgements
	defer tick.Stop()
	var quiet time.Duration // in all: a child of the command can keep the connection, and use it now and then
	var arrived int64
	for began, moved := time.Now(), time.Now(); ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
		s, queued := local.snapshot(), unacknowledged(remote)
		if s.end == io.EOF {
			queued = max(queued-closeNotifyBytes, 0)
		}
		if s.sent-queued != arrived {
			arrived, moved = s.sent-queued, time.Now()
		}
		patience := cmp.Or(time.Duration(d.patience.Load()), deliveryPatience)
		awaitsClose := s.end == io.EOF && s.unanswered > 0 && !s.downloads()
		// Some services stay open after the end of a stream. Without a command, only an upload waits for their close.
		if answeredHalfClose || s.endsWithGoodbye(false) || d.commandEnded == nil && s.unanswered < backlogBytes {
			awaitsClose = awaitsClose && time.Since(moved) < progressPause
		}
		outstanding := s.busy() || s.sent > 0 && queued > 0 || awaitsClose || s.mayReportProgress()
		switch {
		case !outstanding && quiet >= writePause:
			return errDelivered
		case !outstanding:
			quiet += deliveryPoll
		case time.Since(moved) > patience || time.Since(began) > deliveryLimit:
			return errUnconfirmed
		}
	}
}

// connected notes a new connection. The command may be trying again.
func (d *delivery) connected(accepted time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !accepted.Before(d.seenAt) {
		d.seen = nil
	}
}

// counts reports whether the user will be told if a connection that ends now has lost data.
func (d *delivery) counts(local *localConn) bool {
	return (d.commandEnded != nil || hasHappened(d.stopping)) && !local.cut.Load()
}

// notServed notes a connection that has failed before anything was read from it.
func (d *delivery) notServed(local *localConn, err error) {
	if d.counts(local) {
		local.probe()
		d.finished(local, false, err)
	}
}

// finished notes the result of a connection, which can be nil. The program must not have been told yet.
func (d *delivery) finished(local *localConn, framed bool, err error) {
	s := local.snapshot()
	broken, _ := errors.AsType[*brokenError](err)
	switch {
	case !d.counts(local):
		return
	case err == nil && s.end != nil && s.end != io.EOF && s.unanswered >= backlogBytes:
		err = errLocalReset
	case errors.Is(err, errUnconfirmed), errors.Is(err, errStopLimit) && s.sent > 0, broken != nil && broken.backlog:
	case err == nil, s.endsWithGoodbye(framed):
		return
	case s.mayReportProgress(): // the service may not have been done
	case s.unanswered == 0 && !s.busy():
		return
	}
	gone := hasHappened(d.commandEnded) || local.closedByProgram()
	d.mu.Lock()
	defer d.mu.Unlock()
	if gone {
		d.unseen = cmp.Or(d.unseen, err)
	} else {
		d.seen, d.seenAt = err, time.Now()
	}
}

// loss returns an error if data of the command may not have arrived.
func (d *delivery) loss(service string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	err := cmp.Or(d.unseen, d.seen)
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s may not have received everything the command sent: %w", service, err)
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
