// SPDX-License-Identifier: Apache-2.0

//go:build linux

package fleet

import (
	"crypto/rand"
	"crypto/tls"
	"flag"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/tcpstate"
)

var (
	agents = flag.Int("agents", 30, "of BenchmarkFleet; each has ten services")
	gap    = flag.Duration("gap", 10*time.Millisecond, "between the bytes of each stream in BenchmarkFleet")
	age    = flag.Duration("age", time.Second, "of the streams in BenchmarkFleet at the kill")
)

// BenchmarkFleet measures curfew status, and the time from a kill to the last byte on the last host. The peers are the
// first host alone, and the start of the program.
func BenchmarkFleet(b *testing.B) {
	f := newFleet(b, *agents)
	addHost := func() {
		f.add(b, "", func() (services string) {
			upstream := serve(b, func(c net.Conn) {
				for _, err := c.Write([]byte("x")); err == nil; _, err = c.Write([]byte("x")) {
					time.Sleep(*gap)
				}
			})
			for i := range 10 {
				services += strings.Replace(local(fmt.Sprint("s", i), "tcp", upstream), "'true'",
					fmt.Sprintf(`'identity.subject != "nobody-%d-%d"'`, len(f.Nodes), i), 1)
			}
			return services
		})
	}
	times := map[string][]time.Duration{}
	const rounds = 21
	addHost()
	for range rounds {
		times["alone"] = append(times["alone"], f.timeKill(b).lastByte)
	}
	for range *agents - 1 {
		addHost()
	}
	f.signIn(b, f.Nodes[0], nil)
	for range rounds {
		took := f.timeKill(b)
		times["last-gate"] = append(times["last-gate"], took.gate)
		times["last-byte"] = append(times["last-byte"], took.lastByte)
		times["report"] = append(times["report"], took.report)
		for command, want := range map[string]string{"status": "s0.", "version": "curfew"} {
			began := time.Now()
			f.says(b, want, command)
			times[command] = append(times[command], time.Since(began))
		}
	}
	for name, list := range times {
		slices.Sort(list)
		b.ReportMetric(list[rounds/2].Seconds()*1000, name+"-median-ms")
		b.ReportMetric(list[rounds-1].Seconds()*1000, name+"-max-ms")
	}
}

// killTimes count from the request, and are those of the slowest host.
type killTimes struct {
	gate     time.Duration // by the agents' own records; no payload passes afterwards
	lastByte time.Duration // by the clients' kernel; it belongs to the goodbye
	report   time.Duration
}

// timeKill kills a new session that has a stream on each host.
func (f *fleet) timeKill(b *testing.B) (took killTimes) {
	subject := rand.Text()
	_, creds := f.Nodes[0].CreateSession(b, subject, time.Hour)
	var sockets []net.Conn
	var reading sync.WaitGroup
	for _, n := range f.Nodes {
		tcp, err := f.dial(n.Gateway)
		must(b, err)
		defer tcp.Close()
		conn := tls.Client(tcp, creds.TLS(b, "s0"))
		_, err = conn.Read(make([]byte, 1))
		must(b, err)
		sockets = append(sockets, tcp)
		reading.Go(func() { _, _ = io.Copy(io.Discard, conn) }) // until the kill
	}
	time.Sleep(*age)
	began := time.Now()
	result, err := f.Nodes[0].Control.Kill(b.Context(), api.KillRequest{Subject: subject})
	took.report = time.Since(began)
	if err != nil || slices.ContainsFunc(result.Nodes, func(n api.KilledNode) bool { return !n.Verified }) {
		b.Fatalf("kill: %+v, %v", result.Nodes, err)
	}
	reading.Wait()
	// The time of a read would not do: while the agents store the kill, this process waits long for a core.
	for i, n := range f.Nodes {
		silence := tcpstate.Of(sockets[i]).SinceData
		took.lastByte = max(took.lastByte, time.Since(began)-silence)
		status, err := n.Control.Status(b.Context())
		must(b, err)
		end := status.Kills[len(status.Kills)-1]
		took.gate = max(took.gate, end.Time.Sub(began)-end.Took.Duration())
	}
	return took
}
