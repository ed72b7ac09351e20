// SPDX-License-Identifier: Apache-2.0

package search

import (
	"flag"
	"fmt"
	"io"
	"net/netip"
	"os"
	"runtime"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit/trail"
	"github.com/curfew-proxy/curfew/internal/session"
)

var benchDays = flag.Int("days", 365, "the days in the trails of BenchmarkDayOfAYear")

// writeOffice writes the trails of 500 people. Each working day, each signs in, and uses two services at one node
// every hour.
func (c *testCluster) writeOffice(days int) {
	for day := range days {
		if day%7 >= 5 {
			continue
		}

		records := make([][]api.AuditRecord, len(c.nodes))
		for person := range 500 {
			name := fmt.Sprintf("first.last%03d", person)
			r := api.AuditRecord{Issuer: "https://login.example.com", Subject: fmt.Sprintf("00u1a2b3c4d5e6f7g%03d", person),
				UserName: name, Email: name + "@example.com", Session: session.NewID(),
				Source: netip.MustParseAddrPort("10.20.130.140:40000")}
			at := func(hour float64) time.Time {
				return monday.AddDate(0, 0, day).Add(time.Duration(hour*60)*time.Minute + time.Duration(person)*time.Second)
			}
			add := func(node int, hour float64, action, reason string) {
				r.Time = at(hour)
				r.Action = action
				r.Reason = reason
				records[node] = append(records[node], r)
			}

			home := person % len(c.nodes)
			add(home, 8, api.AuditSignIn, "browser")
			for node := range c.nodes {
				add(node, 18, api.AuditEnd, "absolute-timeout")
			}
			for _, r.Service = range []string{"db", "wiki"} {
				for hour := 9.0; hour < 17; hour++ {
					add(home, hour, api.AuditConnection, "")
					add(home, hour+0.5, api.AuditClose, "client-closed")
				}
			}
		}

		for i, n := range c.nodes {
			sortByTime(records[i])
			n.write(records[i]...)
			n.nextFile()
		}
	}
}

// readAll is the peer: it only reads all files, as grep would have to.
func (c *testCluster) readAll(b *testing.B) (size int64) {
	buffer := make([]byte, 256<<10)
	for _, n := range c.nodes {
		paths, err := trail.Files(n.dir)
		must(b, err)
		for _, path := range paths {
			f, err := os.Open(path)
			must(b, err)
			read, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, struct{ io.Reader }{f}, buffer)
			must(b, err)
			must(b, f.Close())
			size += read
		}
	}
	return size
}

func liveHeap() float64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc)
}

// The three nodes are in one process. They exchange the real messages, but one after the other.
func BenchmarkDayOfAYear(b *testing.B) {
	c := newCluster(b, 3, 1<<20)
	c.writeOffice(*benchDays)
	day := monday.AddDate(0, 0, *benchDays/14*7+1) // a Tuesday
	q := period(day, day.AddDate(0, 0, 1), 6000)   // the page of curfew audit

	size := c.readAll(b) // fills the page cache
	began := time.Now()
	c.readAll(b)
	peer := time.Since(began)
	run := func(name string, search func(*testing.B) (results int)) {
		b.Run(name, func(b *testing.B) {
			results := 0
			for b.Loop() {
				results = search(b)
			}
			b.ReportMetric(float64(results), "results")
			b.ReportMetric(b.Elapsed().Seconds()/float64(b.N)/peer.Seconds(), "x-reading-all")
		})
	}

	heap := liveHeap()
	run("index", func(b *testing.B) (files int) {
		for _, n := range c.nodes {
			n.indexer = newIndexer(n.dir)
			x, err := n.indexer.load(b.Context())
			must(b, err)
			files += len(x.files)
		}
		return files
	})
	b.Logf("reading %d MB takes %v; their indexes have %.1f MB", size/1e6, peer, (liveHeap()-heap)/1e6)

	run("accesses", func(*testing.B) int {
		q := q
		q.Service = "db"
		return len(c.nodes[0].allAccesses(q))
	})
	run("person", func(*testing.B) int {
		q := q
		q.Subject = "first.last007"
		return len(c.nodes[0].allAccesses(q))
	})
	for _, node := range []string{"", "gw2"} {
		q.Node = node
		run("records/node="+node, func(*testing.B) int {
			records, _ := c.nodes[0].allRecords(q, func() {})
			return len(records)
		})
	}
}
