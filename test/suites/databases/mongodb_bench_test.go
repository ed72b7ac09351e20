// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// BenchmarkMongoDB compares protocol: mongodb with protocol: tcp on one connection. The two take turns in short bursts,
// so that both see the same load on the machine.
func BenchmarkMongoDB(b *testing.B) {
	server := peers.StandaloneMongoDB(b)
	a := harness.Start(b, harness.Config{Services: mongoService("mongodb", server.Addr, cancelAs(b, peers.Canceller)) +
		fmt.Sprintf("  - {name: tcp, protocol: tcp, upstream: %q, allow: 'true'}\n", server.Addr)})
	view := mongoView{server.Admin(b)}
	name := view.newCollection(b)

	const insert = `{"insert": "%s-new", "documents": [{"text": "%s"}], "$db": "shop"}`
	ping := peers.MongoRequest(b, 0, `{"ping": 1, "$db": "shop"}`)

	for _, load := range []struct {
		name    string
		flags   uint32
		command string
		burst   int
	}{
		{"find", 0, fmt.Sprintf(`{"find": %q, "filter": {"_id": 0}, "$db": "shop"}`, name), 100},
		{"find-2000", 0, fmt.Sprintf(`{"find": %q, "batchSize": 5000, "$db": "shop"}`, name), 20},
		{"insert", 0, fmt.Sprintf(insert, name, "x"), 100},
		{"insert-100kB", 0, fmt.Sprintf(insert, name, strings.Repeat("x", 100_000)), 5},
		{"insert-w0", peers.MongoUnacknowledged, fmt.Sprintf(insert, name, "x"), 500},
	} {
		b.Run(load.name, func(b *testing.B) {
			u, request := newMongoUser(b, a, view), peers.MongoRequest(b, load.flags, "%s", load.command)
			burst := func(c *peers.MongoClient) float64 {
				began := time.Now()
				for range load.burst {
					kit.Must(c.Write(request))(b)
					if load.flags == 0 {
						c.Receive(b)
					}
				}
				if load.flags != 0 { // the response shows that the writes are done
					kit.Must(c.Write(ping))(b)
					c.Receive(b)
				}
				return float64(load.burst) / time.Since(began).Seconds()
			}

			tcp, mongodb := u.connect(b, "tcp"), u.connect(b, "mongodb")
			var rates, ratios []float64
			for b.Loop() {
				base, rate := burst(tcp), burst(mongodb)
				rates = append(rates, rate)
				ratios = append(ratios, rate/base)
			}
			b.ReportMetric(median(rates), "requests/s")
			b.ReportMetric(100*median(ratios), "%-of-tcp")
		})
	}

	for _, operations := range []int{1, 20} {
		b.Run(fmt.Sprint("kill-", operations), func(b *testing.B) {
			var took []float64
			for b.Loop() {
				u := newMongoUser(b, a, view)
				for range operations {
					u.begin(b, u.connect(b, "mongodb"), isScanning, slowFind, name)
				}

				kill, res := a.KillJSON(b, u.session)
				if res.Code != 0 {
					b.Fatalf("kill: %+v", res)
				}
				took = append(took, kill.Took.Duration().Seconds()*1000)
			}
			b.ReportMetric(median(took), "median-ms")
			b.ReportMetric(slices.Max(took), "max-ms")
		})
	}
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }
