// SPDX-License-Identifier: Apache-2.0

//go:build linux

package connector

import (
	"context"
	"fmt"
	"io"
	"net"
	"syscall"
	"time"

	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

// Logins is the connector's way to the root process that tracks what SSH logins start. Implementations are safe for
// concurrent use.
type Logins interface {
	// IsRequired reports whether a login that can't be tracked must be refused.
	IsRequired() bool
	// IsAvailable reports whether the root process is running.
	IsAvailable() bool
	// Claim has the host track what sshd starts for a connection, under Request.Login.
	Claim(ctx context.Context, r dialout.Request, upstream syscall.Conn) error
	// Report answers dialout.ActionLogins. It writes nothing before an error of the root process.
	Report(ctx context.Context, r dialout.Request, w io.Writer) error
}

func (c *connector) tracks() bool {
	return c.logins != nil && (c.logins.IsRequired() || c.logins.IsAvailable())
}

// track claims a connection if the node asks for that. After an error, the connection is closed.
func (c *connector) track(ctx context.Context, until time.Time, server stream, r dialout.Request) (isTracked bool, _ error) {
	if r.Login == "" || !c.tracks() {
		return false, nil
	}

	ctx, cancel := context.WithDeadline(ctx, until)
	defer cancel()

	err := c.logins.Claim(ctx, r, server)
	switch {
	case err == nil:
		return true, nil
	case c.logins.IsRequired():
		server.Close()
		return false, fmt.Errorf("can't track the login's processes: %w", err)
	}
	c.warn("the processes of a login are not tracked", err)
	return false, nil
}

// reportLogins answers dialout.ActionLogins.
func (c *connector) reportLogins(conn net.Conn, r dialout.Request) {
	_ = conn.SetDeadline(time.Now().Add(r.Timeout + welcomeTimeout)) // after an error the writes fail, too

	var a dialout.Answer
	if c.logins != nil {
		err := c.logins.Report(c.ctx, r, conn)
		if err == nil {
			return
		}
		c.warn("couldn't report processes", err)
		a.Error = err.Error()
	}
	_ = dialout.Send(conn, a) // nothing follows
}
