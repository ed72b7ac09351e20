// SPDX-License-Identifier: Apache-2.0

package soak

import (
	"time"
)

// actions has the function for each kind of action.
var actions = map[string]func(*world, move){
	signIn: (*world).signIn, kill: (*world).kill, lock: (*world).lock,
	reload: (*world).reload, renewal: (*world).renew, upgrade: (*world).upgrade,
	killInUpgrade: func(w *world, m move) { w.upgradeDuring(m, w.kill) },
	lockInUpgrade: func(w *world, m move) { w.upgradeDuring(m, w.lock) },
}

// nodeFor returns the first node, from that of a move on, that takes commands.
func (w *world) nodeFor(m move) *node {
	for i := m.node; ; i++ {
		n := w.nodes[i%nodeCount]
		if !n.busy && !(replacesProcess(m.kind) && n.index == w.schedule.elder) {
			return n
		}
	}
}

// signIn signs a new user in at the provider. That may fail only during a fault.
func (w *world) signIn(move) {
	u, err := w.login(w.newSubject(), "")
	if err != nil {
		if !w.faulty {
			w.t.Fatalf("a sign-in fails without a cause: %v", err)
		}
		w.count("sign-ins that failed during a fault")
		return
	}
	w.count("sign-ins at the provider")
	w.users = append(w.users, u)
	w.connectAll(u)
}

// beginDeadline connects a machine whose session ends a second or two later, if the host is as fast as last time. If
// its token expires before the sign-in, the next one lasts longer.
func (w *world) beginDeadline() *user {
	for life := w.timeToConnect + 2*time.Second; ; life *= 2 {
		began := time.Now()
		subject, expires := w.newSubject(), began.Add(life).Truncate(time.Second)
		u, err := w.login(subject, w.provider.machineToken(subject, expires))
		if err == nil {
			w.count("deadlines")
			w.connectAll(u)
			w.waitMoving()
			w.timeToConnect = time.Since(began)
			return u
		}
		if time.Until(expires) > time.Second {
			w.t.Fatalf("the sign-in of a machine fails without a cause: %v", err)
		}
	}
}

func (w *world) reload(m move) {
	n := w.nodeFor(m)
	w.waitRenewed(n)
	n.reloads++
	n.Configure(w.t, w.config(n))
	w.note("reload at %v", n)
	n.Reload(w.t)
	w.count("reloads")
}

// renew replaces the certificate of a node. The node must show it by itself: see waitRenewed.
func (w *world) renew(m move) {
	n := w.nodeFor(m)
	w.note("renewal at %v", n)
	n.certificate, n.renewed = w.authority.renew(w.t, n.files), time.Now()
	w.count("renewals")
}
