// SPDX-License-Identifier: Apache-2.0

//go:build linux

package lastbyte

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
)

var congestion = flag.String("congestion", "cubic", "TCP congestion control of the agent's host in BenchmarkDeviceQueue")

const (
	slowLink = 20              // Mbit/s
	fillTime = 3 * time.Second // how long the connections transfer data before the kill
)

// bulk makes an end send as fast as it can.
var bulk = pace{min: maxFrame - 1, max: maxFrame, rest: 1}

// BenchmarkDeviceQueue measures the payload that leaves the agent's host after a kill. The gate drops packets only before they enter the
// queue of a network device. Both links of the host are slow, and all connections transfer data in both directions.
//
//	go test ./test/suites/lastbyte -run '^$' -bench DeviceQueue -benchtime 1x
//	go test ./test/suites/lastbyte -run '^$' -bench DeviceQueue -benchtime 1x -congestion bbr
func BenchmarkDeviceQueue(b *testing.B) {
	f := newFixture(b)
	for _, dev := range []string{"client1", "upstream0"} {
		kit.Check(b, netfault.Shape(f.host, dev, slowLink))
	}
	err := f.host.Do(func() error {
		routes, err := netlink.RouteList(nil, netlink.FAMILY_V4)
		for _, r := range routes {
			r.Congctl = *congestion
			err = errors.Join(err, netlink.RouteReplace(&r))
		}
		return err
	})
	kit.Check(b, err)
	// 9 is the kernel's default and allows packets of up to 64 KB for peers with a short round trip. 0 disables them.
	for _, rttLog := range []string{"9", "0"} {
		err := f.host.Do(func() error { return os.WriteFile("/proc/sys/net/ipv4/tcp_tso_rtt_log", []byte(rttLog), 0) })
		kit.Check(b, err)
		for _, connections := range []int{1, 20, 100} {
			b.Run(fmt.Sprintf("tcp_tso_rtt_log=%s/connections=%d", rttLog, connections), func(b *testing.B) {
				var after int
				var last time.Duration
				for b.Loop() {
					n, at := f.killBulk(b, connections)
					after, last = after+n, max(last, at)
				}
				b.ReportMetric(0, "ns/op") // not useful: it is mostly fillTime
				b.ReportMetric(float64(after)/1e3/float64(b.N), "kB-after-kill")
				b.ReportMetric(milliseconds(last), "ms-last")
			})
		}
	}
}

// killBulk kills a session during transfers. It returns the payload in bytes that left the host after the gate was shut, and the time
// until the last of it.
func (f *fixture) killBulk(b *testing.B, connections int) (after int, last time.Duration) {
	b.Helper()
	rounds := f.bulkSession(b, connections)
	for _, r := range rounds {
		r.client.start()
		r.upstream.start()
	}
	time.Sleep(fillTime)
	k, err := f.agent.Control.Kill(b.Context(), api.KillRequest{Session: rounds[0].id.String()})
	if err != nil || k.Shut == 0 {
		b.Fatalf("kill: %+v, %v", k, err)
	}
	for _, r := range rounds {
		for name, e := range r.ends() {
			select {
			case <-e.ended:
			case <-time.After(timeout):
				b.Fatalf("the connection has not ended for the %s", name)
			}
			e.stop()
		}
	}
	f.capture.drained(b)
	for _, r := range rounds {
		n, at := r.queued(b, f.capture, k.Shut)
		after, last = after+n, max(last, at)
	}
	return after, last
}

// bulkSession creates a session with connections that are ready to transfer data.
func (f *fixture) bulkSession(b *testing.B, connections int) (rounds []*round) {
	b.Helper()
	key := kit.Must(client.NewKey())(b)
	from := clientAddr(4, int(f.rounds))
	made, err := f.agent.Control.CreateSession(b.Context(), api.CreateSessionRequest{
		Subject: "bulk", Key: key.ID(), TTL: api.Seconds(time.Hour), BindAddrs: []netip.Addr{from},
	})
	kit.Check(b, err)
	rnd := rand.New(rand.NewPCG(0, 0))
	for range connections {
		r := &round{class: class{running, explicit, spliced, 4}, number: f.rounds, from: from, id: made.Session.ID}
		f.rounds++
		kit.Check(b, r.meet(f, rnd))
		r.client.pace, r.upstream.pace = bulk, bulk
		rounds = append(rounds, r)
	}
	return rounds
}

// queued returns the payload in bytes that left the host after shut, and the time until the last of it. The benchmark fails if any of it was
// sent after shut.
func (r *round) queued(b *testing.B, c *capture, shut session.Instant) (after int, last time.Duration) {
	b.Helper()
	for _, l := range []*direction{r.client.out, r.upstream.out} {
		if _, late, err := l.tally(shut); late > 0 || err != nil {
			b.Errorf("%d bytes arrived that were sent after the kill, %v", late, err)
		}
	}
	for _, f := range r.flows {
		for _, p := range c.take(f, shut) {
			if p.out && p.payload > 0 && p.at > shut {
				after += p.payload
				last = max(last, p.at.Sub(shut))
			}
		}
	}
	return after, last
}
