// SPDX-License-Identifier: Apache-2.0

//go:build linux

package connector

import (
	"context"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

// The listener stands for an overloaded member: each handshake fails after a while.
func TestAMemberThatIsDownGetsOneDialAtATime(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	identity, err := openIdentity(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer identity.close()

	c := &connector{log: slog.New(slog.DiscardHandler), identity: identity, members: map[string]*member{},
		warned: map[string]time.Time{}}
	c.ctx, c.fail = context.WithCancelCause(t.Context())
	defer c.work.Wait()
	defer c.fail(nil)
	c.addLocked(dialout.Member{ID: strings.Repeat("0", 32), Direct: l.Addr().String(), Address: l.Addr().String()})

	var open atomic.Int32
	for range dialout.Spares {
		conn, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		if n := open.Add(1); n > 1 {
			t.Errorf("%d handshakes at once", n)
		}

		go func() {
			_ = conn.SetDeadline(time.Now().Add(50 * time.Millisecond))
			_, _ = io.Copy(io.Discard, conn)
			open.Add(-1)
			conn.Close()
		}()
	}
}
