// SPDX-License-Identifier: Apache-2.0

package soak

import (
	"context"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// maxProbes limits the calls of killNobody in one wait.
const maxProbes = 50

func (w *world) upgrade(m move) {
	_, finish := w.beginUpgrade(w.nodeFor(m))
	finish()
}

// upgradeDuring runs an action at some moment of an upgrade, at any node. Without a fault, kills that match nothing
// fill the rest of the upgrade.
func (w *world) upgradeDuring(m move, action func(move)) {
	running, finish := w.beginUpgrade(w.nodeFor(m))
	before, cancel := context.WithTimeout(running, w.timeToUpgrade*time.Duration(m.choice%100)/100)
	defer cancel()
	w.probeUntil(before)
	if running.Err() == nil {
		w.count("kills and locks that began during an upgrade")
	}
	action(move{node: m.choice >> 7 % nodeCount, choice: m.choice})
	w.probeUntil(running)
	finish()
}

func (w *world) probeUntil(ctx context.Context) {
	for i := 0; i < maxProbes && ctx.Err() == nil && !w.faulty; i++ {
		w.killNobody(w.nodes[i%nodeCount])
	}
	<-ctx.Done()
}

// killNobody checks that all nodes confirm a kill that matches no session.
func (w *world) killNobody(n *node) {
	if result := n.Curfew(w.t, "kill", "--subject=nobody", "--wait", "10s"); result.Code != 1 {
		w.t.Fatalf("a kill of nobody at %v, during an upgrade: %+v", n, result)
	}
	w.count("kills of nobody during an upgrade")
}

// beginUpgrade installs the program anew, and starts "curfew upgrade". Running is done when the command has ended, and
// finish checks the outcome. On a full disk an upgrade may fail, but must cut nothing.
func (w *world) beginUpgrade(n *node) (running context.Context, finish func()) {
	w.waitRenewed(n)
	n.install(w.t, w.program)
	before, began := n.proxyPID(w.t), now()
	w.note("upgrade at %v", n)
	running, done := context.WithCancel(context.Background())
	var result harness.Result
	var ended moment
	w.traffic.clients.Go(func() {
		defer done()
		result = n.Curfew(w.t, "upgrade", "--run", n.RunDir())
		ended = now()
	})
	return running, func() {
		if <-running.Done(); result.Code != 0 && n.full {
			w.note("the upgrade has failed: %s", result.Stderr)
			w.count("upgrades that failed on a full disk")
			return
		}
		if all := children(n.EnforcerPID()); result.Code != 0 || slices.Index(all, before) == len(all)-1 {
			w.t.Fatalf("upgrade at %v: %+v; its proxy process was %d, and now it has %v", n, result, before, all)
		}
		n.old, n.current = append(n.old, oldProxy{before, span{n.current, ended}}), began
		w.timeToUpgrade = time.Duration(ended - began)
		w.note("%v is upgraded", n)
		w.count("upgrades")
	}
}
