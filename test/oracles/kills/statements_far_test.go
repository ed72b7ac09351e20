// SPDX-License-Identifier: Apache-2.0

package kills

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// This file has the scenes for cancels that take longer than a second.

func (d *dialect) plainInsert() work {
	return d.works[slices.IndexFunc(d.works, func(w work) bool { return w.name == "insert" })]
}

// setPlainScene has one statement that Curfew can stop, and no mishap. So its order has to succeed at once.
func (r *round) setPlainScene() (send func() reply) {
	stoppable := slices.DeleteFunc(slices.Clone(r.services), func(v *databaseService) bool {
		return !r.canStop(&job{work: v.plainInsert(), service: v})
	})
	v := pick(stoppable, r.random.Int())

	r.beginWork(r.signIn("alice", "alice"), v, v.plainInsert())
	return r.order.prepare(r, r.jobs[0])
}

// addRemote adds a service with TLS and cancel_as whose server is a round trip away.
func (s *databaseSite) addRemote(name string, to *databaseService, roundTrip time.Duration) {
	if harness.RoundTrip() > 0 { // all servers are
		return
	}

	upstream := to.upstream
	upstream.Addr = peers.SlowLine(s.t, upstream.Addr, roundTrip)
	s.add(databaseService{name: name, slow: true, database: to.database, upstream: upstream,
		cancelAs: peers.Canceller.PasswordFile(s.t)})
}

// killOverseas kills at the statement's own node, and at the other one.
func (s *databaseSite) killOverseas() {
	seed := uint64(1 << 41) // no other round has it
	for _, v := range s.services {
		if !strings.HasSuffix(v.name, "-overseas") {
			continue
		}

		for node := range s.Nodes {
			seed++
			s.playRound(seed, func(r *round) func() reply { return r.setOverseasScene(v, node) })
		}
	}
}

func (r *round) setOverseasScene(v *databaseService, node int) (send func() reply) {
	r.tell("a far server; to repeat it, leave out -seed and -duration")
	r.front = r.Nodes[0]
	r.order = statementOrders[0]
	j := &job{work: v.plainInsert(), laptop: r.signIn("alice", "alice"), service: v, node: node, tunnel: true}
	r.start(j)

	selector := "--subject=" + j.laptop.subject
	if v.dialect == mariadb {
		selector = "--connection=" + r.connectionID(j)
	}

	return func() reply {
		res := r.front.Curfew(r.t, "kill", selector, fmt.Sprint("--wait=", harness.Timeout))
		if res.Code != 0 || !strings.Contains(res.Stdout, "1 statement ended") {
			r.fault("the kill has not waited for its cancel: %+v", res)
		}
		return reply{res.Code, res.Stderr}
	}
}
