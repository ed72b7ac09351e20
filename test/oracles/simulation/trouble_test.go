// SPDX-License-Identifier: Apache-2.0

package simulation

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

func (w *world) raise(rng *rand.Rand) {
	n, l := w.anyNode(rng)
	if l == nil {
		return
	}
	subject := fmt.Sprint("user", rng.IntN(30))
	w.note("%s: raise %s", n.name, subject)
	w.book.raise(n, subject)
	w.wait.Go(func() {
		cutoff := session.Cutoff{Issuer: "https://idp", Subject: subject, Origin: n.origin(), Before: session.OriginTime(n.clock.Boot()),
			End: session.End{Reason: session.ReasonCutoff, By: "root@" + n.name}}
		if _, err := l.engine.Raise(cutoff); err != nil {
			w.fail("%s: raise: %v", n.name, err)
		}
	})
}

// step moves a wall clock by hours.
func (w *world) step(rng *rand.Rand) {
	n := w.nodes[rng.IntN(len(w.nodes))]
	by := draw(rng, -12*time.Hour, 12*time.Hour)
	w.note("%s: the wall clock steps by %v", n.name, by)
	n.clock.step(by)
}

// restart stops a node and starts it again later. At most a third of the nodes are stopped.
func (w *world) restart(rng *rand.Rand) {
	n, crash, rest := w.nodes[rng.IntN(len(w.nodes))], rng.IntN(2) == 0, draw(rng, 200*time.Millisecond, 30*time.Second)
	down := 0
	for _, other := range w.nodes {
		if other.away.Load() {
			down++
		}
	}
	if down >= (len(w.nodes)+2)/3 || !n.away.CompareAndSwap(false, true) {
		return
	}
	w.note("%s: stops, crash %v, for %v", n.name, crash, rest)
	w.wait.Go(func() {
		n.stop(crash)
		time.Sleep(rest)
		n.start()
		n.away.Store(false)
		w.note("%s: starts", n.name)
	})
}

// part blocks some directions of the network for a while.
func (w *world) part(rng *rand.Rand, ways [][2]int) {
	for _, way := range ways {
		w.cut(way[0], way[1], true)
	}
	length := draw(rng, time.Second, 25*time.Second)
	w.later(length, func() {
		for _, way := range ways {
			w.cut(way[0], way[1], false)
		}
	})
}

// isolate disconnects a node from all others.
func (w *world) isolate(rng *rand.Rand) {
	i := rng.IntN(len(w.nodes))
	w.note("n%d: isolated", i)
	w.part(rng, w.between(func(j int) bool { return j == i }, true))
}

// oneWay blocks the traffic from one node to another one or to all others.
func (w *world) oneWay(rng *rand.Rand) {
	a, b := rng.IntN(len(w.nodes)), rng.IntN(len(w.nodes))
	if all := rng.IntN(3) == 0; all {
		w.note("n%d: all outgoing traffic is blocked", a)
		w.part(rng, w.between(func(j int) bool { return j == a }, false))
	} else if a != b {
		w.note("n%d: no traffic to n%d", a, b)
		w.part(rng, [][2]int{{a, b}})
	}
}

// split divides the cluster into two parts.
func (w *world) split(rng *rand.Rand) {
	in := map[int]bool{}
	for i := range w.nodes {
		in[i] = rng.IntN(2) == 0
	}
	w.note("split: %v", in)
	w.part(rng, w.between(func(i int) bool { return in[i] }, true))
}

// between returns the directions out of a part of the cluster and, if both, into it.
func (w *world) between(in func(int) bool, both bool) (ways [][2]int) {
	for a := range w.nodes {
		for b := range w.nodes {
			if in(a) && !in(b) {
				ways = append(ways, [2]int{a, b})
				if both {
					ways = append(ways, [2]int{b, a})
				}
			}
		}
	}
	return ways
}
