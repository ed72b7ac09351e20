// SPDX-License-Identifier: Apache-2.0

package gossip

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/gossip/mesh"
	"github.com/curfew-proxy/curfew/internal/util/wait"
	"github.com/curfew-proxy/curfew/test/kit/fakemesh"
)

// runMesh runs a mesh without a Cluster, until the test ends or the mesh is closed.
func runMesh(t *testing.T, name string, trust mesh.Trust) *mesh.Mesh {
	t.Helper()
	m, err := mesh.New(mesh.Config{Name: name, Listen: netip.MustParseAddrPort("127.0.0.1:0"), Trust: trust,
		Observer: fakemesh.Observer{}, ResetKey: [32]byte{1}, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- m.Run(t.Context()) }()
	t.Cleanup(func() { <-done })
	return m
}

// Memberlist does not know the other member here, so only the link can cause a report.
func TestChangesOfLinksAreReported(t *testing.T) {
	ca := authority{}.issue(t, "root", 1)
	own, other := runMesh(t, "a", ca.issue(t, "a", 2)), runMesh(t, "b", ca.issue(t, "b", 3))
	var reported atomic.Value
	n := &node{}
	c, err := New(Config{Name: "a", Advertise: own.LocalAddr(), Carrier: own, Handler: n,
		Meta: func() []byte { return nil }, Changed: func() { reported.Store(n.state("b")) },
		Remember: func([]mesh.Peer) {}, Removed: func(string) bool { return false },
		Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	n.Cluster, c.known["b"] = c, known{addr: other.LocalAddr().String(), state: Alive}
	done := make(chan struct{})
	go func() { defer close(done); c.reportChanges(t.Context()) }()
	t.Cleanup(func() { <-done; _ = c.Close() })
	wait := func(want State, cause error) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		for ; reported.Load() != want; time.Sleep(time.Millisecond) {
			if err := errors.Join(cause, ctx.Err()); err != nil {
				t.Fatalf("the last report says %v, want %s: %v", reported.Load(), want, err)
			}
		}
	}
	wait(Alive, c.Send("b", []byte("hello")))
	wait(Suspect, other.Close())
}

func TestSlowDiskDelaysNoReport(t *testing.T) {
	own := runMesh(t, "a", authority{}.issue(t, "root", 1).issue(t, "a", 2))
	reported, storing := make(chan struct{}, 1), make(chan struct{}, 1)
	c, err := New(Config{Name: "a", Advertise: own.LocalAddr(), Carrier: own, Handler: &node{},
		Meta: func() []byte { return nil }, Changed: func() { wait.Wake(reported) },
		Remember: func([]mesh.Peer) { wait.Wake(storing); <-t.Context().Done() },
		Removed:  func(string) bool { return false }, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	c.known["b"] = known{state: Dead}
	done := make(chan struct{})
	go func() { defer close(done); c.reportChanges(t.Context()) }()
	t.Cleanup(func() { <-done; _ = c.Close() })
	for _, event := range []chan struct{}{storing, reported, reported} {
		wait.Wake(c.changed)
		select {
		case <-event:
		case <-time.After(10 * time.Second):
			t.Fatal("the report waits for the disk")
		}
	}
}
