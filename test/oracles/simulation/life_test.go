// SPDX-License-Identifier: Apache-2.0

package simulation

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/replication"
	"github.com/curfew-proxy/curfew/gossip"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/fakenode"
	"github.com/curfew-proxy/curfew/test/kit/faketable"
)

// These values are those of the agent, except the retention: nodes must forget ended sessions within a run.
const (
	idleGrace = time.Second
	retention = 30 * time.Second
	recalled  = 10 * time.Millisecond // error of a stored deadline
)

// start starts a process of the node with the state on its disk.
func (n *node) start() {
	l := &life{node: n, since: time.Now(), settled: n.world.book.settled(n)}
	if err := n.build(l); err != nil {
		n.world.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var parts sync.WaitGroup
	errs := make(chan error, 3)
	for _, part := range []func(context.Context) error{l.table.Run, l.engine.Run, l.members.Run} {
		parts.Go(func() { errs <- part(ctx) })
	}
	parts.Go(func() { n.store.run(ctx) })
	l.end = func() error {
		cancel()
		parts.Wait()
		return errors.Join(<-errs, <-errs, <-errs, l.members.Close(), l.carrier.Close())
	}
	n.mu.Lock()
	n.life = l
	n.lives++
	first := n.lives == 1
	n.mu.Unlock()
	if l.engine.Ready() && !(first && n.index == 0) && !n.alone && l.answers.Load() == 0 {
		n.world.fail("(6) %s is ready as it starts", n.name)
	}
}

func (n *node) build(l *life) (err error) {
	w := n.world
	if l.carrier, err = w.net.Node(n.name, n.addr.String()); err != nil {
		return err
	}
	if err = n.buildTable(l); err != nil {
		return err
	}
	var others, seeds []string
	for _, other := range w.nodes {
		if other != n {
			others = append(others, other.name)
		}
	}
	n.mu.Lock()
	first, peers, left := n.lives == 0, n.peers, n.left
	n.mu.Unlock()
	if first && n.index > 0 {
		seeds = []string{w.nodes[(n.index-1)/8].addr.String()}
	}
	l.members, err = gossip.New(gossip.Config{
		Name: n.name, Advertise: n.addr, Carrier: l.carrier, Handler: l, Seeds: seeds, Log: slog.New(slog.DiscardHandler),
		Changed: func() { l.engine.MembersChanged() }, Meta: func() []byte { return nil }, Removed: func(string) bool { return false },
		Remembered: peers, Stopped: left, Remember: l.remember,
	})
	if err != nil {
		return err
	}
	l.engine, err = replication.New(replication.Config{
		Clock: n.clock, Timebase: l.base, Table: l.table, Network: l, Membership: l,
		Host: engineHost{life: l}, Peers: others, Alone: first && n.index == 0 || n.alone,
		Counts: &w.counts, Log: slog.New(slog.DiscardHandler),
	})
	return err
}

type engineHost struct {
	fakenode.Host
	life *life
}

func (h engineHost) BecameReady() { h.life.isReady() }

// buildTable creates a session table from the state on the disk.
func (n *node) buildTable(l *life) (err error) {
	l.base = replication.NewTimebase(n.origin(), n.clock)
	hooks := &faketable.Hooks{OnEnd: l.hasEnded, OnSuspend: l.isSuspended, OnChange: func(r session.Record) { l.engine.Changed(r) }}
	l.table, err = session.NewTable(session.TableConfig{
		Clock: n.clock, Store: n.store, Cutoffs: n.store, Timebase: l.base, Retention: retention,
		Observer: hooks, Peers: hooks,
	})
	if err != nil {
		return err
	}
	l.table.SetIdleGrace(idleGrace)
	sessions, cutoffs := n.store.read()
	for _, c := range cutoffs {
		l.table.RestoreCutoff(c)
	}
	for _, s := range sessions {
		if s.Ended == nil {
			l.base.Adopt(s.Origin, time.Duration(s.Until)-time.Duration(s.Ends), recalled)
		}
		if err := l.table.Restore(s); err != nil {
			return err
		}
	}
	return nil
}

// stop stops the node's process. After a crash, changes that were not flushed are lost.
func (n *node) stop(crash bool) {
	n.mu.Lock()
	l := n.life
	n.life = nil
	n.mu.Unlock()
	if l == nil {
		return
	}
	var goodbye error
	if !crash {
		l.table.PublishActivity()
		goodbye = l.members.Leave(2 * time.Second)
	}
	n.mu.Lock()
	clear(n.conns) // the connections end with the process
	n.mu.Unlock()
	if err := l.end(); err != nil {
		n.world.fail("%s: its end: %v, %v", n.name, err, goodbye)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	stats := l.carrier.Stats().Sent
	n.sent.Packets += stats.Packets
	n.sent.PacketBytes += stats.PacketBytes
	n.sent.Streams += stats.Streams
	n.sent.StreamBytes += stats.StreamBytes
	if !crash {
		n.store.flush()
		return
	}
	for _, id := range n.store.crash() { // lost ends by a timeout; the next process finds them again
		delete(n.ended, id)
	}
}
