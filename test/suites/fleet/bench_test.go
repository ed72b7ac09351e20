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
	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

var (
	agents = flag.Int("agents", 30, "of BenchmarkFleet; each has ten services")
	gap    = flag.Duration("gap", 10*time.Millisecond, "between the bytes of each stream in BenchmarkFleet")
	age    = flag.Duration("age", time.Second, "of the streams in BenchmarkFleet at the kill")
)

// BenchmarkFleet measures curfew status, curfew drill, and the time from a kill to the last byte on the last host. The
// peers are the first host alone, and the start of the program.
func BenchmarkFleet(b *testing.B) {
	f := newFleet(b, *agents)
	addHost := func() {
		f.add(b, "", func() (services string) {
			upstream := peers.StartServer(b, func(c net.Conn) {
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
		lastByte, _ := f.timeKill(b)
		times["alone"] = append(times["alone"], lastByte)
	}
	for range *agents - 1 {
		addHost()
	}
	f.signIn(b, f.Nodes[0], nil)
	for range rounds {
		lastByte, report := f.timeKill(b)
		times["last-byte"], times["report"] = append(times["last-byte"], lastByte), append(times["report"], report)
		for command, want := range map[string]string{"status": "s0.", "version": "curfew"} {
			began := time.Now()
			f.says(b, want, command)
			times[command] = append(times[command], time.Since(began))
		}
	}
	for range rounds {
		times["drill"] = append(times["drill"], f.timeDrill(b))
	}
	for name, list := range times {
		slices.Sort(list)
		b.ReportMetric(list[rounds/2].Seconds()*1000, name+"-median-ms")
		b.ReportMetric(list[rounds-1].Seconds()*1000, name+"-max-ms")
	}
}

// timeDrill returns how long the command takes. The drill must pass on all hosts.
func (f *fleet) timeDrill(b *testing.B) time.Duration {
	began := time.Now()
	out := f.Nodes[0].MustCurfew(b, "drill").Stdout
	took := time.Since(began)

	if !strings.Contains(out, fmt.Sprintf("passed on %d nodes", len(f.Nodes))) {
		b.Fatal(out)
	}
	return took
}

// timeKill kills a new session that has a stream on each host. The last byte of a stream belongs to its goodbye.
func (f *fleet) timeKill(b *testing.B) (lastByte, report time.Duration) {
	subject := rand.Text()
	_, creds := f.Nodes[0].CreateSession(b, subject, time.Hour)
	var sockets []net.Conn
	var reading sync.WaitGroup
	for _, n := range f.Nodes {
		tcp, err := f.dial(n.Gateway)
		kit.Check(b, err)
		defer tcp.Close()
		conn := tls.Client(tcp, creds.TLS(b, "s0"))
		_, err = conn.Read(make([]byte, 1))
		kit.Check(b, err)
		sockets = append(sockets, tcp)
		reading.Go(func() { _, _ = io.Copy(io.Discard, conn) }) // until the kill
	}
	time.Sleep(*age)
	began := time.Now()
	result, err := f.Nodes[0].Control.Kill(b.Context(), api.KillRequest{Subject: subject})
	report = time.Since(began)
	if err != nil || slices.ContainsFunc(result.Nodes, func(n api.KilledNode) bool { return !n.Verified }) {
		b.Fatalf("kill: %+v, %v", result.Nodes, err)
	}
	reading.Wait()
	// The time of a read would not do: while the agents store the kill, this process waits long for a core.
	for _, tcp := range sockets {
		silence := tcpstate.Of(tcp).SinceData
		lastByte = max(lastByte, time.Since(began)-silence)
	}
	return lastByte, report
}
