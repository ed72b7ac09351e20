// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kills

import (
	"crypto/tls"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// BenchmarkManyClients kills one session with many idle connections. It measures the time until the gate is shut, until the end is verified,
// and until all clients have seen it, and how many of them got a reason instead of a reset.
func BenchmarkManyClients(b *testing.B) {
	for _, n := range []int{100, 1000, 3000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			addr := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(b))
			a := harness.Start(b, harness.Config{Extra: "sessions: {connections: 10000}",
				Services: fmt.Sprintf("  - {name: echo, listen: [%q], upstream: %q, allow: 'true'}\n", addr, peers.StartEcho(b))})
			made, credentials := a.CreateSession(b, "alice", time.Hour)
			config := credentials.TLS(b, "echo")
			conns := make([]*tls.Conn, n)
			var opening errgroup.Group
			opening.SetLimit(16)
			for i := range conns {
				opening.Go(func() (err error) {
					if conns[i], err = tls.Dial("tcp", addr, config); err == nil {
						if _, err = conns[i].Write([]byte("hello")); err == nil {
							_, err = io.ReadFull(conns[i], make([]byte, 5))
						}
					}
					return err
				})
			}
			kit.Check(b, opening.Wait())
			ends, told := make([]session.Instant, n), make([]bool, n)
			var reading errgroup.Group
			for i, c := range conns {
				reading.Go(func() error {
					_, err := io.Copy(io.Discard, c)
					ends[i], told[i] = hostclock.Clock{}.Boot(), err != nil && fmt.Sprint(err) == "remote error: tls: revoked certificate"
					return c.Close()
				})
			}
			began := hostclock.Clock{}.Boot()
			k, r := a.KillJSON(b, made.ID.String())
			if r.Code != 0 || !k.Verified {
				b.Fatalf("kill: %+v", r)
			}
			_ = reading.Wait()         // a connection that was reset cannot be closed in order
			b.ReportMetric(0, "ns/op") // not useful
			b.ReportMetric(milliseconds(k.Shut.Sub(began)), "ms-shut")
			b.ReportMetric(milliseconds(k.Took.Duration()), "ms-verified")
			b.ReportMetric(milliseconds(slices.Max(ends).Sub(k.Shut)), "ms-last-client-after-shut")
			share := 0
			for _, ok := range told {
				if ok {
					share++
				}
			}
			b.ReportMetric(100*float64(share)/float64(n), "%-told")
		})
	}
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
