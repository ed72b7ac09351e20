// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
	"github.com/curfew-proxy/curfew/internal/session"
)

func TestFind(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSim(t, 3, nil)
		s.ready(t)
		v := s.create(t, "n0", 7, time.Hour, 0)
		n2 := s.nodes["n2"]
		if _, err := n2.table.ByKey(v.Key); err == nil {
			t.Fatal("it is known already")
		}
		var wg sync.WaitGroup
		for range 10 {
			wg.Go(func() {
				if !n2.engine.Find(v.Key) {
					t.Error("not found")
				}
			})
		}
		wg.Wait()
		if _, err := n2.table.ByKey(v.Key); err != nil {
			t.Error(err)
		}
		if n := n2.counts.Of(CountFinds); n != 1 {
			t.Errorf("others were asked %d times for one key", n)
		}
		start := time.Now()
		for range 3 {
			if n2.engine.Find(session.Key{99}) {
				t.Error("found a key that no node knows")
			}
		}
		if took := time.Since(start); took > 100*time.Millisecond || n2.counts.Of(CountFinds) != 2 {
			t.Errorf("a stranger made the cluster work %d times, %v", n2.counts.Of(CountFinds)-1, took)
		}
		for i := range 1000 {
			n2.engine.Find(session.Key{1, byte(i), byte(i >> 8), 1})
		}
		spent := time.Since(start).Seconds()
		if n, most := n2.counts.Of(CountFinds), findBurst+int(findPerSec*spent)+2; n > most || n2.counts.Of(CountFindsLimited) == 0 {
			t.Errorf("strangers made the cluster work %d times in %v s", n, spent)
		}
		// A node that does not answer delays the search by at most a second.
		s.setDeaf("n1", true)
		time.Sleep(5 * time.Second)
		start = time.Now()
		n2.engine.Find(session.Key{98})
		if took := time.Since(start); took > findTimeout {
			t.Errorf("it took %v", took)
		}
	})
}

func TestResolve(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSim(t, 4, func(c *Config) {
			name := c.Timebase.Self().Node
			hostOf(c).resolve = func(_ context.Context, request []byte) ([]session.ID, error) {
				if string(request) == "fail" {
					return nil, errors.New("no such service")
				}
				return []session.ID{{1}, {name[1]}}, nil
			}
		})
		s.ready(t)
		e := s.nodes["n0"].engine
		ids, silent := e.Resolve(t.Context(), []byte("service=db"))
		if len(ids) != 4 || len(silent) != 0 {
			t.Errorf("%v, silent %v", ids, silent)
		}
		if _, silent = e.Resolve(t.Context(), []byte("fail")); fmt.Sprint(silent) != "[n1 n2 n3]" {
			t.Errorf("silent %v", silent)
		}
		s.nodes["n1"].down()
		s.setDeaf("n2", true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		ids, silent = e.Resolve(ctx, []byte("service=db"))
		if len(ids) != 2 || fmt.Sprint(silent) != "[n1 n2]" {
			t.Errorf("%v, silent %v", ids, silent)
		}
	})
}

// Regression test: if more sessions matched than fit into one reply, there was no reply at all. A kill of a
// large group then reported all other nodes as silent, and missed the sessions that only they knew.
func TestResolveMoreThanFitsInAReply(t *testing.T) {
	for _, n := range []int{maxIDs - 1, maxIDs, maxIDs + 1, 2 * maxIDs, 2*maxIDs + 5} {
		all := make([]session.ID, n)
		for i := range all {
			binary.LittleEndian.PutUint32(all[i][:], uint32(i+1)) // not in order
		}
		simulate(t, func(t *testing.T) {
			s := newSim(t, 2, func(c *Config) {
				hostOf(c).resolve = func(context.Context, []byte) ([]session.ID, error) { return slices.Concat(all, all[:3]), nil }
			})
			s.ready(t)
			ids, silent := s.nodes["n0"].engine.Resolve(t.Context(), []byte("group=all"))
			if len(silent) != 0 {
				t.Errorf("%d sessions: silent %v", n, silent)
			}
			slices.SortFunc(ids, compareIDs)
			slices.SortFunc(all, compareIDs)
			if !slices.Equal(ids, all) {
				t.Errorf("%d of %d sessions", len(ids), n)
			}
		})
	}
}

// A node that repeats the same answer must not make the other one ask for ever.
func TestResolveOutOfOrderIsRefused(t *testing.T) {
	page := make([]session.ID, maxIDs)
	for i := range page {
		binary.BigEndian.PutUint32(page[i][:], uint32(i+1))
	}
	for name, ids := range map[string][]session.ID{
		"twice": {{1}, {1}}, "backwards": {{2}, {1}}, "zero": {{}}, "the same page again": page,
	} {
		simulate(t, func(t *testing.T) {
			s := newSim(t, 2, func(c *Config) {
				c.Network = &repeating{Network: c.Network, reply: encode(wire.Kind_RESOLVE_REPLY, &wire.IDs{Ids: joinIDs(ids)})}
			})
			s.ready(t)
			if ids, silent := s.nodes["n0"].engine.Resolve(t.Context(), []byte("q")); len(ids) != 0 || len(silent) != 1 {
				t.Errorf("%s: %d sessions, silent %v", name, len(ids), silent)
			}
		})
	}
}

// repeating is a Network whose nodes always answer with the same matching sessions.
type repeating struct {
	Network
	reply []byte
}

func (r *repeating) Request(ctx context.Context, to string, request []byte) ([]byte, error) {
	if kind, _, _ := openMessage(request, maxRequest); kind == wire.Kind_RESOLVE {
		return r.reply, nil
	}
	return r.Network.Request(ctx, to, request)
}
