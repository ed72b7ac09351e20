// SPDX-License-Identifier: Apache-2.0

package directory

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/fanout/fanouttest"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
)

// host is the disk of a node, and its link to one other node.
type host struct {
	mu      sync.Mutex
	disk    map[string][]byte
	diskErr error
	other   func([]byte) ([]byte, error) // nil: it is down
	cluster fanouttest.Cluster
}

func (h *host) PutRecords(records map[string][]byte) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.diskErr == nil {
		maps.Copy(h.disk, records)
		maps.DeleteFunc(h.disk, func(_ string, v []byte) bool { return v == nil })
	}
	return h.diskErr
}

func (h *host) LoadRecords() ([][]byte, error) { return slices.Collect(maps.Values(h.disk)), nil }

// link connects an open host with another node, or with nil for one that is down.
func (h *host) link(other func([]byte) ([]byte, error)) {
	h.other = other
	if other == nil {
		h.cluster.SetState("other", roster.Down)
	} else {
		h.cluster.SetState("other", roster.Alive)
	}
}

// askOther has the limit of earlier releases.
func (h *host) askOther(_ context.Context, _ roster.ID, request []byte) ([]byte, error) {
	if len(request) > 60<<10 {
		return nil, errors.New("too long")
	}
	return h.other(request)
}

func (h *host) open(t *testing.T) *Directory {
	t.Helper()
	if h.disk == nil {
		h.disk = map[string][]byte{}
	}
	Question[[]byte, []byte]().Handle(h.cluster.Add("other", "other"), h.askOther)
	h.link(h.other)

	d := New(Config{Disk: h, Fanout: h.cluster.Add("self", "self"), Ready: func() error { return nil },
		Now: time.Now, Log: slog.New(slog.DiscardHandler),
		Clients: func() []string { return []string{"hr"} }})
	if err := d.Load(); err != nil {
		t.Fatal(err)
	}
	return d
}

func user(id, name string) Record { return Record{Key: Key{"hr", User, id}, Name: name} }

func put(t *testing.T, d *Directory, r Record) Record {
	t.Helper()
	r, err := d.Put(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestRecordsSurviveARestart(t *testing.T) {
	h := &host{}
	d := h.open(t)
	put(t, d, user("1", "old"))
	want := put(t, d, user("1", "New"))
	h.diskErr = errors.New("disk full")
	if _, err := d.Put(t.Context(), user("1", "lost")); err == nil {
		t.Error("a write to a full disk succeeds")
	}
	for _, d := range []*Directory{d, h.open(t)} {
		found := d.Find("hr", User, Name, "nEW")
		if len(found) != 1 || !reflect.DeepEqual(*found[0], want) || len(d.Find("hr", User, Name, "old")) > 0 {
			t.Errorf("found %+v", found)
		}
	}
	if len(want.Former) != 1 || want.Former[0].Value != "old" {
		t.Errorf("former names: %+v", want.Former)
	}
}

func TestNodesAgreeAfterAPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ha, hb := &host{}, &host{}
		a, b := ha.open(t), hb.open(t)
		for i := range 2000 {
			r := user(fmt.Sprint(rand.N(100)), fmt.Sprint("name", i))
			r.Deleted = rand.N(10) == 0
			put(t, []*Directory{a, b}[rand.N(2)], r)
			time.Sleep(rand.N(2 * time.Nanosecond)) // versions can be equal
		}
		put(t, a, user("x", "loses"))
		time.Sleep(time.Second)
		put(t, b, user("x", "wins"))
		ha.link(b.Answer)
		hb.link(a.Answer)
		ctx, stop := context.WithTimeout(t.Context(), 3*compareEvery+time.Second)
		defer stop()
		var running sync.WaitGroup
		running.Go(func() { _ = a.Run(ctx) })
		running.Go(func() { _ = b.Run(ctx) })
		running.Wait()
		if !reflect.DeepEqual(a.All("hr", User), b.All("hr", User)) || a.digest("hr") != b.digest("hr") {
			t.Error("the nodes differ")
		}
		if r, _ := a.Get(Key{"hr", User, "x"}); r.Name != "wins" || len(r.Former) != 1 || r.Former[0].Value != "loses" {
			t.Errorf("%+v", r)
		}
	})
}

func TestANewNodeFetchesALargeBucketInPages(t *testing.T) {
	a := (&host{}).open(t)
	for i, n := 0, 0; n < 60; i++ {
		if r := user(fmt.Sprint(i), "n"); r.sum()[0] == 0 {
			r.Profile.DisplayName = strings.Repeat("a", 30<<10)
			put(t, a, r)
			n++
		}
	}
	b := (&host{other: a.Answer}).open(t)
	if err := b.CatchUp(t.Context(), "hr"); err != nil || len(b.All("hr", User)) != 60 {
		t.Errorf("%d records: %v", len(b.All("hr", User)), err)
	}
}

func TestDeletedRecordsExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &host{}
		d, gone := h.open(t), user("1", "gone")
		gone.Deleted = true
		gone = put(t, d, gone)
		put(t, d, user("2", "stays"))
		for _, want := range []int{2, 1} {
			time.Sleep(keepDelete - time.Hour)
			ctx, stop := context.WithTimeout(t.Context(), 2*compareEvery)
			_ = d.Run(ctx)
			stop()
			_, _ = d.Answer(encode(request{Put: &gone})) // from a node that has not removed it yet
			if len(d.All("hr", User)) != want || len(h.disk) != want {
				t.Errorf("%d records, %d on the disk; want %d", len(d.All("hr", User)), len(h.disk), want)
			}
		}
	})
}

func TestLimits(t *testing.T) {
	for name, full := range map[string]func(*table){
		"number": func(t *table) { t.count = maxRecords }, "size": func(t *table) { t.size = maxBytes },
	} {
		d := (&host{}).open(t)
		known := put(t, d, user("1", "a"))
		full(d.tables["hr"])
		if _, err := d.Put(t.Context(), user("2", "b")); !errors.Is(err, ErrFull) {
			t.Errorf("%s: %v", name, err)
		}
		put(t, d, known)
		put(t, d, Record{Key: Key{"other", User, "1"}})
	}
}

func TestRecordsOfAStolenNode(t *testing.T) {
	for name, change := range map[string]func(*Record){
		"a version that nothing can replace": func(r *Record) { r.Version = math.MaxInt64 },
		"no version":                         func(r *Record) { r.Version = 0 },
		"an unknown client":                  func(r *Record) { r.Client = "invented" },
		"an unknown kind":                    func(r *Record) { r.Kind = "Device" },
		"a long name":                        func(r *Record) { r.Name = strings.Repeat("a", MaxName+1) },
		"a large record":                     func(r *Record) { r.Profile.GivenName = strings.Repeat("a", maxRecord) },
	} {
		r := user("1", "a")
		r.Version = 1
		change(&r)
		h := &host{other: func([]byte) ([]byte, error) {
			return encode(reply{Records: []Record{r}, Next: 1, Digest: slices.Repeat([]uint64{1}, 2*buckets)}), nil
		}}
		d := h.open(t)
		_, _ = d.Answer(encode(request{Put: &r}))
		_, _ = d.CatchUp(t.Context(), "hr"), d.Refresh(t.Context(), Key{"hr", User, "1"})
		if len(h.disk) > 0 {
			t.Errorf("%s is stored", name)
		}
	}
}

func TestAChangeReplacesAVersionFromTheFuture(t *testing.T) {
	d, forged := (&host{}).open(t), user("1", "forged")
	forged.Version = time.Now().Add(maxAhead).UnixNano()
	if _, err := d.Answer(encode(request{Put: &forged})); err != nil {
		t.Fatal(err)
	}
	if r := put(t, d, user("1", "right")); r.Name != "right" {
		t.Errorf("%+v", r)
	}
}

// FuzzReply checks that no reply of another node makes a comparison endless, or adds an invalid record.
func FuzzReply(f *testing.F) {
	f.Add([]byte(`{"digest":[1],"next":7,"records":[{"client":"hr","kind":"User","id":"1","version":1}]}`))
	f.Fuzz(func(t *testing.T, answer []byte) {
		d := (&host{other: func([]byte) ([]byte, error) { return answer, nil }}).open(t)
		_ = d.CatchUp(t.Context(), "hr")
		for client, table := range d.tables {
			for e := range table.all() {
				if client != "hr" || e.check(time.Now()) != nil || e.size > maxRecord {
					t.Fatalf("%q adds %+v", answer, e)
				}
			}
		}
	})
}
