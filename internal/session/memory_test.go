// SPDX-License-Identifier: Apache-2.0

package session

import (
	"encoding/binary"
	"fmt"
	"os"
	"runtime"
	"slices"
	"testing"
	"text/tabwriter"
	"time"
)

// sessionsPerPerson is how many sessions each user of a large table has.
const sessionsPerPerson = 10

// BenchmarkSessionMemory measures the memory of each of a million sessions. The goal is at most 400 bytes.
func BenchmarkSessionMemory(b *testing.B) {
	for b.Loop() {
		b.ReportMetric(newLargeTable(b, 1_000_000).bytes, "B/session")
	}
}

// BenchmarkGrowth compares tables of 100,000 and of a million sessions. A ratio of 1 means that a cost grows as fast as
// the count. The sizes take turns, and each figure is the median of all iterations.
func BenchmarkGrowth(b *testing.B) {
	var few, many costs
	for b.Loop() {
		few.measure(b, 100_000)
		many.measure(b, 1_000_000)
	}
	w := tabwriter.NewWriter(os.Stdout, 0, 8, 2, ' ', 0) // the log of a benchmark is cut after ten lines
	fmt.Fprintln(w, "\n\t100,000\t1,000,000\tratio")
	for _, name := range few.names {
		small, large := few.median(name), many.median(name)
		fmt.Fprintf(w, "%s\t%.0f\t%.0f\t%.2f\n", name, small, large, large/small)
	}
	w.Flush()
}

// costs has the values of each figure.
type costs struct {
	names  []string // in the order of their first values
	values map[string][]float64
}

func (c *costs) add(name string, v float64) {
	if c.values == nil {
		c.values = map[string][]float64{}
	}
	if c.values[name] == nil {
		c.names = append(c.names, name)
	}
	c.values[name] = append(c.values[name], v)
}

func (c *costs) median(name string) float64 {
	return slices.Sorted(slices.Values(c.values[name]))[len(c.values[name])/2]
}

// time adds the nanoseconds that work takes for each of n units.
func (c *costs) time(name string, n int, work func()) {
	runtime.GC() // of what came before
	start := time.Now()
	work()
	c.add(name, float64(time.Since(start))/float64(n))
}

func (c *costs) measure(b *testing.B, n int) {
	t := newLargeTable(b, n)
	c.add("bytes/session", t.bytes)
	c.add("create, ns/session", float64(t.took)/float64(n))
	const lookups = 100_000
	c.time("look up by key, ns", lookups, func() {
		for i := range lookups {
			if _, err := t.ByKey(numberedKey(i * 7919 % n)); err != nil {
				b.Fatal(err)
			}
		}
	})
	some := t.Select(Selector{Subject: "subject-0"}, false)
	c.time("look up by short ID, ns", len(some), func() {
		for _, e := range some {
			if _, _, err := t.Get(e.Session.ID.Short()); err != nil {
				b.Fatal(err)
			}
		}
	})
	c.time("kill a subject, ns", 1, func() { t.kill(Selector{Subject: "subject-1"}, sessionsPerPerson) })
	c.time("kill a group of all, ns/session", n, func() { t.kill(Selector{Group: "dba"}, n-sessionsPerPerson) })
	t = newLargeTable(b, n)
	c.time("kill all, ns/session", n, func() { t.kill(Selector{All: true}, n) })
	t = newLargeTable(b, n)
	c.time("expire, ns/session", n, func() { t.pass(13 * time.Hour) })
	if t.Count() != 0 {
		b.Fatalf("%d sessions have not expired", t.Count())
	}
}

// largeTable is a table with many sessions, and what it cost to create them.
type largeTable struct {
	*Table
	b     *testing.B
	clock *bubbleClock
	bytes float64 // per session
	took  time.Duration
}

func newLargeTable(b *testing.B, n int) *largeTable {
	b.Helper()
	before := liveHeap()
	clock := &bubbleClock{start: time.Now()}
	table, err := NewTable(TableConfig{Clock: clock, MaxSessions: n})
	if err != nil {
		b.Fatal(err)
	}
	start := time.Now()
	for i := range n {
		who := Identity{Issuer: "https://idp.example", Subject: fmt.Sprint("subject-", i/sessionsPerPerson), Name: "A. Person",
			Groups: []string{"dba", "ops"}}
		s := Session{Key: numberedKey(i), Identity: who, Method: MethodBrowser, IdleTimeout: time.Hour}
		if _, err := table.Create(s, 12*time.Hour); err != nil {
			b.Fatal(err)
		}
	}
	took := time.Since(start)
	return &largeTable{table, b, clock, float64(liveHeap()-before) / float64(n), took}
}

// kill takes the steps of an operator's kill in the table, and checks how many sessions end.
func (t *largeTable) kill(sel Selector, want int) {
	end := End{Reason: ReasonKilled, At: t.clock.Wall()}
	var raised []Ending
	if sel.Group == "" {
		var err error
		if _, raised, err = t.Raise(Cutoff{Subject: sel.Subject, Before: OriginTime(t.clock.Boot()), End: end}); err != nil {
			t.b.Fatal(err)
		}
	}
	selected, err := t.EndAll(t.SelectIDs(sel), end)
	if got := len(raised) + len(selected); err != nil || got != want {
		t.b.Fatalf("%d sessions have ended, want %d: %v", got, want, err)
	}
}

// pass moves the clock, and checks the sessions that are due.
func (t *largeTable) pass(d time.Duration) {
	t.clock.start, t.clock.offset = t.clock.start.Add(-d), t.clock.offset+d
	t.fire()
}

func numberedKey(i int) (k Key) {
	binary.LittleEndian.PutUint64(k[:], uint64(i+1))
	return k
}

func liveHeap() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
