// SPDX-License-Identifier: Apache-2.0

package h2limit

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
)

func TestUnreadBodiesNeedAReservation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const frame = 1000
		near, far := net.Pipe()
		budget := make(chan struct{}, 1)
		c := New(near)
		c.LimitBodies(2*frame, func() func() {
			select {
			case <-budget:
				return func() { budget <- struct{}{} }
			default:
				return nil
			}
		})
		defer c.Close()
		go func() { _, _ = io.Copy(io.Discard, c) }()
		go func() { _, _ = io.Copy(io.Discard, far) }()

		sent := make(chan error, 6)
		go func() {
			_, _ = io.WriteString(far, http2.ClientPreface)
			for range cap(sent) {
				sent <- http2.NewFramer(far, nil).WriteData(1, false, make([]byte, frame))
			}
		}()
		expect := func(when string, frames, left int) {
			t.Helper()
			time.Sleep(2 * patience)
			if len(sent) != frames || len(budget) != left {
				t.Fatalf("%s: %d frames have passed, and the budget is %d", when, len(sent), len(budget))
			}
		}

		server := http2.NewFramer(c, nil)
		_ = server.WriteWindowUpdate(0, 1<<20)
		expect("without a budget", 2, 0)

		_ = server.WriteWindowUpdate(0, frame)
		_ = server.WriteWindowUpdate(1, frame)
		expect("after a handler has read", 3, 0)

		budget <- struct{}{}
		expect("with a budget", 6, 0)

		_ = server.WriteWindowUpdate(0, 4*frame)
		expect("after the handler has caught up", 6, 1)

		for range 2 {
			_ = http2.NewFramer(far, nil).WriteData(1, false, make([]byte, frame))
		}
		expect("after more data", 6, 0)
		c.Close()
		expect("after the end", 6, 1)
	})
}
