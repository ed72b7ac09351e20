// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// When the user closes a port, a connection that a program still holds ends at once, and the program sees that. A
// program that has closed its connection would notice nothing, so its data still goes on.

// stopLimit is the time for that. Tests change it.
var stopLimit = 10 * time.Second

var errStopLimit = errors.New("the port was closed, and delivery timed out")

// ErrUndelivered means that a port is closed, and data of a program that had closed its connection may be lost.
var ErrUndelivered = errors.New("may not have received everything a program sent")

// linger returns a context that ends stopLimit after ctx, with the cause errStopLimit.
func linger(ctx context.Context) (lingering context.Context, cancel func()) {
	lingering, cancelWith := context.WithCancelCause(context.WithoutCancel(ctx))
	limit := stopLimit
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(limit, func() { cancelWith(errStopLimit) }) })
	return lingering, func() {
		stop()
		cancelWith(nil)
	}
}

// orStopLimit returns errStopLimit for an error that it has caused, and otherwise err.
func orStopLimit(ctx context.Context, err error) error {
	if err != nil && errors.Is(context.Cause(ctx), errStopLimit) {
		return errStopLimit
	}
	return err
}

// cutIfHeld returns a context that ends if the port is closed while the program holds its connection. Where the system
// does not tell that, await ends the connection as soon as the program is silent.
func (d *delivery) cutIfHeld(ctx context.Context, local *localConn) (_ context.Context, release func()) {
	ctx, cancel := context.WithCancel(ctx)
	unwatch := afterAny(func() {
		if ctx.Err() == nil && local.heldByProgram() {
			local.cut.Store(true)
			cancel()
		}
	}, d.stopping)
	return ctx, func() {
		cancel()
		unwatch()
	}
}

// undelivered returns ErrUndelivered with its reason, if there was such a loss since the user has closed the port.
func (d *delivery) undelivered(service string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.unseen == nil {
		return nil
	}
	return fmt.Errorf("%s %w: %w", service, ErrUndelivered, d.unseen)
}
