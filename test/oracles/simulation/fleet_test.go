// SPDX-License-Identifier: Apache-2.0

package simulation

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakenode"
	"github.com/curfew-proxy/curfew/test/kit/faketable"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/memnet"
)

// fleet is a cluster of whole members: package cluster with its keys, records and files.
type fleet struct {
	t     *testing.T
	dir   string
	net   *memnet.Network
	hosts []*host // without the removed ones; the first is an authority
	made  int

	takesConnectors bool
}

// host is a member of a fleet.
type host struct {
	*cluster.Node   // nil while it is off
	name, addr, dir string
	identity        *pki.Identity
	clock           *clock
	store           *store
	offer           atomic.Value // a string
	alone           bool         // it has start_alone
	replaced        bool         // only its proxy process starts
	leftovers       []byte       // see cluster.Sessions
	strict          atomic.Bool  // all its services are
	cut             atomic.Bool  // it has ended the connections to all services
	table           *session.Table
	link            *memnet.Node
	end             func()
	tokens          tokenKeys
	suspended       atomic.Int64 // when a suspension has last cut a connection: a session.Instant
}

// inFleet runs a test in a bubble, with hosts that know each other.
func inFleet(t *testing.T, hosts int, test func(*fleet)) {
	kit.SkipIfShort(t, "is slow")
	synctest.Test(t, func(t *testing.T) {
		f := &fleet{t: t, dir: t.TempDir(), net: memnet.New(memnet.Config{Seed: harness.Seed(), Latency: time.Millisecond})}
		defer func() {
			for _, h := range f.hosts {
				h.crash()
			}
			time.Sleep(time.Minute) // for the last goroutines of memberlist
		}()
		for range hosts {
			f.start(f.join())
		}
		f.settle()
		test(f)
	})
}

func (f *fleet) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// join makes a member that has not run yet.
func (f *fleet) join() *host {
	f.made++
	h := &host{name: fmt.Sprint("h", f.made), addr: fmt.Sprintf("10.0.%d.%d:1", f.made/256, f.made%256),
		clock: &clock{start: time.Now(), boot: time.Hour}, store: newStore()}
	h.dir = filepath.Join(f.dir, h.name)
	h.offer.Store(fmt.Sprintf("%1024s", h.name))
	f.must(os.Mkdir(h.dir, 0o700))
	var err error
	h.identity, err = pki.Open(pki.Config{Dir: h.dir, Name: h.name, Hosts: func() []string { return nil }})
	f.must(err)
	f.hosts = append(f.hosts, h)
	authority := f.hosts[0]
	if h == authority {
		f.must(h.identity.NewRoot())
		return h
	}
	token, err := authority.identity.NewToken([]string{authority.addr}, time.Hour, 1)
	f.must(err)
	f.must(h.identity.Join(f.t.Context(), token, authority.dial, func(id, addr string) error {
		members := fmt.Appendf(nil, `[{"id":%q,"addr":%q}]`, id, addr)
		return errors.Join(cluster.NoteJoined(h.dir), os.WriteFile(filepath.Join(h.dir, "members.json"), members, 0o600))
	}))
	return h
}

func (h *host) dial(_ context.Context, _ string, verify func([]*x509.Certificate) error) (io.ReadWriteCloser, error) {
	own, err := h.identity.Certificate()
	if err != nil {
		return nil, err
	}
	chain, err := x509.ParseCertificates(slices.Concat(own.Certificate...))
	if err != nil {
		return nil, err
	}
	here, there := net.Pipe()
	go func() { _, _, _ = h.identity.Admit(there, func(string) error { return nil }) }() // the joining node gets the error
	return here, verify(chain)
}

type carrier struct{ *memnet.Node }

func (carrier) Run(context.Context) error { return nil }

func (f *fleet) start(hosts ...*host) {
	for _, h := range hosts {
		node := f.build(h)
		f.must(node.Join(f.t.Context()))
		f.run(h, node)
	}
}

// upgrade replaces the process of a host, which stays a member.
func (f *fleet) upgrade(h *host) {
	advertised := h.Advertised()
	standing := h.Withdraw()
	h.crash()

	node := f.build(h)
	f.must(node.Resume(advertised, standing))
	f.run(h, node)
}

func (f *fleet) run(h *host, node *cluster.Node) {
	ctx, cancel := context.WithCancel(f.t.Context())
	var parts sync.WaitGroup
	parts.Go(func() { _ = node.Run(ctx) })    // after an error the fleet does not settle
	parts.Go(func() { _ = h.table.Run(ctx) }) // it returns nil
	h.Node, h.end = node, func() {
		cancel()
		parts.Wait()
		f.must(node.Close())
		h.store.flush()
	}
}

func (f *fleet) build(h *host) (node *cluster.Node) {
	var err error
	h.link, err = f.net.Node(h.identity.ID(), h.addr)
	f.must(err)
	base := cluster.NewTimebase(h.identity.ID(), h.name, h.clock)
	h.table, err = session.NewTable(session.TableConfig{Clock: h.clock, Store: h.store, Cutoffs: h.store, Timebase: base})
	f.must(err)
	agent := hostAgent{h: h, f: f}
	node = cluster.New(cluster.Config{
		Name: h.name, Dir: h.dir, Advertise: h.addr, StartAlone: h.alone, Identity: h.identity, Timebase: base,
		Table: h.table, Clock: h.clock, Carrier: carrier{h.link}, Log: slog.New(slog.DiscardHandler),
		Replacement: h.replaced, Recorder: agent, Partition: agent,
	})
	node.Connect(cluster.Parts{Sessions: agent, Catalog: agent, Connectors: agent, TokenKeys: &h.tokens})
	h.table.Share(node)
	h.table.Observe(&faketable.Hooks{OnSuspend: h.suspend, OnEnd: node.Ended})
	sessions, _ := h.store.read()
	for _, s := range sessions {
		node.Recall(&s)
		f.must(h.table.Restore(s))
	}
	return node
}

// hostAgent is the agent around the node of a host.
type hostAgent struct {
	fakenode.Agent
	h *host
	f *fleet
}

func (a hostAgent) Offer() []byte            { return []byte(a.h.offer.Load().(string)) }
func (a hostAgent) OnlyStrict() bool         { return a.h.strict.Load() }
func (a hostAgent) Leftovers() []byte        { return a.h.leftovers }
func (a hostAgent) TakesConnectors() bool    { return a.f.takesConnectors }
func (hostAgent) StrictAfter() time.Duration { return 4 * time.Second }
func (hostAgent) StrictKeys() []string       { return []string{strictService} }

func (a hostAgent) Cut(_ context.Context, all func(string) bool, _ session.Reason) {
	a.h.cut.CompareAndSwap(false, all("any"))
}

func (h *host) crash() {
	if h.Node != nil {
		h.end()
		h.Node = nil
	}
}

// stop stops hosts in order, one after the other.
func (f *fleet) stop(hosts ...*host) {
	for _, h := range hosts {
		h.Leave()
		h.crash()
		time.Sleep(time.Second)
	}
}

// remove switches a host off for good, and has the first of the others remove it.
func (f *fleet) remove(h *host) {
	h.crash()
	f.hosts = slices.DeleteFunc(slices.Clone(f.hosts), func(x *host) bool { return x == h })
	f.must(f.hosts[0].Change(f.t.Context(), api.ClusterChange{Remove: h.identity.ID()}, api.Caller{}))
}

// replaceAuthority lets a host join, promotes it, and removes the old authority.
func (f *fleet) replaceAuthority() {
	old, next := f.hosts[0], f.join()
	f.start(next)
	f.settle()
	f.must(old.Change(f.t.Context(), api.ClusterChange{Promote: next.name}, api.Caller{}))
	f.hosts[0], f.hosts[len(f.hosts)-1] = next, old
	f.remove(old)
}

// split cuts some hosts off from the others. Without hosts it heals the network.
func (f *fleet) split(side ...*host) {
	for _, a := range f.hosts {
		for _, b := range f.hosts {
			f.net.Cut(a.identity.ID(), b.identity.ID(), slices.Contains(side, a) != slices.Contains(side, b))
		}
	}
}

func (h *host) serves() bool { return h.Node != nil && h.Admit("") == nil }

func (f *fleet) wait(what string, ok func() bool) {
	f.t.Helper()
	for began := time.Now(); !ok(); time.Sleep(50 * time.Millisecond) {
		if time.Since(began) > 3*time.Minute {
			f.t.Fatal("waited in vain until ", what)
		}
	}
}

// settle waits until all running hosts serve, and have the state and the offer of all others.
func (f *fleet) settle() {
	f.t.Helper()
	for _, h := range f.hosts {
		f.wait(h.name+" serves, and knows all others", func() bool { return h.Node == nil || h.serves() && f.knowsAll(h) })
	}
	time.Sleep(3 * time.Second)
}

func (f *fleet) knowsAll(h *host) bool {
	offers := h.Offers()
	return len(offers) == len(f.hosts)-1 && !slices.ContainsFunc(offers, func(o cluster.Offer) bool {
		return !slices.ContainsFunc(f.hosts, func(x *host) bool {
			return x.name == o.Name && o.Reachable == (x.Node != nil) && string(o.Data) == x.offer.Load().(string)
		})
	})
}
