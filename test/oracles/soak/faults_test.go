// SPDX-License-Identifier: Apache-2.0

package soak

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

const (
	// longestStop is well below hangTimeout, so a stop explains no cut.
	longestStop = 4 * time.Second
	// hangTimeout is the earliest time at which the privileged process kills a stopped proxy process: ten seconds
	// after its last heartbeat, which may have been late.
	hangTimeout = 9 * time.Second
)

// faults has the function that begins each kind of fault. It returns the function that ends the fault.
var faults = map[string]func(*world, *node) (heal func()){
	partition: (*world).partition, fullDisk: (*world).fillDisk, outage: (*world).cutProviderOff,
	stopProxy: (*world).stopProxy, hangProxy: (*world).hangProxy,
	crashProxy: (*world).crashProxy, crashAgent: (*world).crashAgent, crashOld: (*world).crashOld,
}

// partition cuts a node off from the others, at least until one of them has noticed.
func (w *world) partition(n *node) func() {
	kit.Check(w.t, netfault.Cut(w.cluster.Net, n.index))
	return func() {
		witness := w.nodes[w.schedule.elder]
		harness.Eventually(w.t, "the partition to be noticed", func() error {
			info, err := witness.Control.Nodes(w.t.Context())
			if !slices.ContainsFunc(info.Nodes, func(other api.NodeInfo) bool { return other.State != api.NodeAlive }) {
				return fmt.Errorf("%v sees %+v, %v", witness, info.Nodes, err)
			}
			return nil
		})
		kit.Check(w.t, netfault.Mend(w.cluster.Net, n.index))
	}
}

func (w *world) fillDisk(n *node) func() {
	filler, err := os.Create(filepath.Join(n.disk(), "filler"))
	kit.Check(w.t, err)
	defer filler.Close()
	for block := make([]byte, 1<<20); err == nil; { // the last write fills what is left
		_, err = filler.Write(block)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		w.t.Fatal(err)
	}
	n.full = true
	return func() {
		kit.Check(w.t, os.Remove(filler.Name()))
		n.full = false
	}
}

// cutProviderOff lets a sign-in meet the outage. Revalidations meet it by chance.
func (w *world) cutProviderOff(*node) func() {
	w.provider.down.Store(true)
	if u, err := w.loginWithin(harness.Timeout, w.newSubject(), ""); !probe.IsEnd(w.t, err) {
		w.t.Fatalf("%s has signed in without the provider", u.subject)
	}
	return func() { w.provider.down.Store(false) }
}

// stopProxy stops the current proxy process. A timer continues it if the actions take long.
func (w *world) stopProxy(n *node) func() {
	pid, began := n.proxyPID(w.t), now()
	harness.Signal(w.t, pid, syscall.SIGSTOP)
	n.busy = true
	resume := sync.OnceValue(func() moment {
		_ = syscall.Kill(pid, syscall.SIGCONT) // it may have been replaced
		return now()
	})
	timer := time.AfterFunc(longestStop, func() { resume() })
	return func() {
		timer.Stop()
		if resume()-began > moment(hangTimeout) && n.proxyPID(w.t) != pid { // the whole machine has stalled
			w.addCrash(n, began+moment(hangTimeout), []int{pid})()
		}
	}
}

// hangProxy stops the current proxy process, and leaves it to the privileged one.
func (w *world) hangProxy(n *node) func() {
	pid := n.proxyPID(w.t)
	waitDead := w.addCrash(n, now()+moment(hangTimeout), children(n.EnforcerPID()))
	harness.Signal(w.t, pid, syscall.SIGSTOP)
	return waitDead
}

// crashProxy kills the current proxy process. Old ones must die with it.
func (w *world) crashProxy(n *node) func() {
	pid := n.proxyPID(w.t)
	waitDead := w.addCrash(n, now(), children(n.EnforcerPID()))
	harness.Signal(w.t, pid, syscall.SIGKILL)
	waitDead()
	return func() {}
}

// crashAgent kills the privileged process. The proxy processes must die with it.
func (w *world) crashAgent(n *node) func() {
	waitDead := w.addCrash(n, now(), children(n.EnforcerPID()))
	n.Kill(w.t)
	n.down = true
	waitDead()
	return func() {
		n.Launch(w.t)
		n.down = false
		harness.Eventually(w.t, "the agent to start", func() error { // before the other fault of the step heals
			_, err := n.Control.Status(w.t.Context())
			return err
		})
	}
}

// crashOld upgrades a node, and kills its oldest proxy process. That explains only the cuts of its own connections.
func (w *world) crashOld(n *node) func() {
	w.upgrade(move{kind: upgrade, node: n.index})
	alive := children(n.EnforcerPID())
	i := slices.IndexFunc(n.old, func(p oldProxy) bool { return slices.Contains(alive, p.pid) })
	if i < 0 {
		w.note("%v has no old proxy process", n)
		return func() {}
	}
	old, began := n.old[i], now()
	_ = syscall.Kill(old.pid, syscall.SIGKILL) // its last connection may have ended
	w.waitGone(old.pid)
	k := &crash{node: n.index, served: old.served, dying: span{began, now()}, over: now()}
	w.rec.with(func(h *history) { h.crashes = append(h.crashes, k) })
	w.count("old proxy processes killed")
	return func() {}
}

// addCrash notes that all proxy processes of a node die, from a moment on. It returns a function that waits for that.
func (w *world) addCrash(n *node, at moment, proxies []int) (waitDead func()) {
	k := &crash{node: n.index, served: span{0, never}, dying: span{at, never}, over: never}
	w.rec.with(func(h *history) { h.crashes = append(h.crashes, k) })
	n.busy, n.old, n.current = true, nil, at
	w.afterHealing(func() { w.rec.with(func(*history) { k.over = now() }) })
	return func() {
		w.waitGone(proxies...)
		w.rec.with(func(*history) { k.dying.to = now() })
	}
}

func (w *world) waitGone(pids ...int) {
	harness.Eventually(w.t, "proxy processes to end", func() error {
		if i := slices.IndexFunc(pids, func(pid int) bool { return startTime(pid) != 0 }); i >= 0 {
			return fmt.Errorf("process %d runs", pids[i])
		}
		return nil
	})
}
