// SPDX-License-Identifier: Apache-2.0

//go:build linux

package scale

import (
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// memories returns the memory of all proxy processes.
func (r *rig) memories() []memory {
	r.b.Helper()
	var list []memory
	for _, n := range r.Nodes {
		list = append(list, memoryOf(r.b, n.ProxyPID(r.b)))
	}
	return list
}

// groupSize returns the number of sessions in the group.
func groupSize() int { return *sessions / 10 }

// group is the name of the group that measureGroupKill kills.
const group = "tenth"

// measureSpread creates the sessions, evenly at all nodes, and waits until every node knows all.
func (r *rig) measureSpread() {
	r.b.Helper()
	before, began := r.loads(), time.Now()
	perNode := *sessions / *nodes
	r.create(perNode, func(i int, req *api.CreateSessionRequest) {
		if i < groupSize() / *nodes {
			req.Groups = []string{group}
		}
	})
	created := time.Since(began)
	r.out.add("create all, at all nodes in parallel", "%.1f s (%.0f a second)", created.Seconds(), float64(*sessions)/created.Seconds())
	r.waitKnown(r.Nodes...)
	r.out.add("from the first until every node knows all", "%.1f s", time.Since(began).Seconds())
	r.out.add("from the last until every node knows all", "%.1f s", (time.Since(began) - created).Seconds())
	var cpu []float64
	var sent []float64
	for i, l := range r.loads() {
		cpu = append(cpu, (l.cpu-before[i].cpu)*1e6/float64(*sessions))
		sent = append(sent, float64(l.wire.since(before[i].wire).outBytes)/float64(perNode))
	}
	r.out.add("meanwhile: CPU us a session known, each node", "%s", each("%.0f", cpu))
	r.out.add("bytes sent a session created, each node", "%s", each("%.0f", sent))
}

// measureMemory compares the memory with that of agents without sessions.
func (r *rig) measureMemory(empty []memory) {
	r.b.Helper()
	var before, rss, pss, anonymous []int64
	for i, m := range r.memories() {
		before = append(before, empty[i].rss>>20)
		rss = append(rss, (m.rss-empty[i].rss)/int64(r.live))
		pss = append(pss, (m.pss-empty[i].pss)/int64(r.live))
		anonymous = append(anonymous, (m.anonymous-empty[i].anonymous)/int64(r.live))
	}
	r.out.add("RSS without a session, MiB", "%s", each("%d", before))
	r.out.add("RSS, bytes a session", "%s", each("%d", rss))
	r.out.add("PSS, bytes a session", "%s", each("%d", pss))
	r.out.add("of which anonymous (not the session file)", "%s", each("%d", anonymous))
}

// measureRest measures the traffic and CPU time of all nodes for a while.
func (r *rig) measureRest(when string, long time.Duration) {
	r.b.Helper()
	before := r.loads()
	r.pause(long)
	var in, out, packets, cpu []float64
	for i, l := range r.loads() {
		seconds := l.at.Sub(before[i].at).Seconds()
		w := l.wire.since(before[i].wire)
		in = append(in, float64(w.inBytes)/seconds/1000)
		out = append(out, float64(w.outBytes)/seconds/1000)
		packets = append(packets, float64(w.outPackets)/seconds)
		cpu = append(cpu, (l.cpu-before[i].cpu)/seconds)
	}
	r.out.add(when+": kB/s received", "%s", each("%.1f", in))
	r.out.add(when+": kB/s sent", "%s", each("%.1f", out))
	r.out.add(when+": packets/s sent", "%s", each("%.0f", packets))
	r.out.add(when+": CPU s/s of the proxy process", "%s", each("%.3f", cpu))
}

// quietRate is the maximum traffic in kB/s of a node without changes to send.
const quietRate = 20

// settle waits until the nodes send no more changes. Gossip continues for a while after all nodes know everything.
func (r *rig) settle() time.Duration {
	r.b.Helper()
	began := time.Now()
	before := r.loads()
	for quiet := false; !quiet; {
		r.pause(time.Second)
		now := r.loads()
		quiet = true
		for i, l := range now {
			rate := float64(l.wire.since(before[i].wire).outBytes) / l.at.Sub(before[i].at).Seconds() / 1000
			quiet = quiet && rate < quietRate
		}
		before = now
	}
	return time.Since(began)
}
