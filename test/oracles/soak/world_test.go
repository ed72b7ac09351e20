// SPDX-License-Identifier: Apache-2.0

package soak

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// world has all parts of a run.
type world struct {
	// These do not change after the start.
	t         *testing.T
	program   string // curfew
	logs      string // a directory
	rec       *recorder
	authority *authority
	provider  *provider
	upstreams *upstreams
	balancer  *balancer
	cluster   *harness.Cluster
	traffic   traffic

	// Only the goroutine of the test uses the rest.
	schedule *schedule
	nodes    []*node
	veteran  *user   // stays connected through the elder
	users    []*user // the other people with a live session
	known    []*user // those of users that all nodes knew before this step

	faulty   bool     // a fault lasts, or the cluster has not recovered from it
	troubled []int    // the nodes with a fault
	healed   []func() // run when the cluster has recovered

	subjects, orders, violations int
	timeToConnect                time.Duration // for the last machine
	timeToUpgrade                time.Duration // for the last upgrade
	clockError                   time.Duration // the largest that a node has reported before this step
	lastQuiet                    moment
	counts                       map[string]int
	firstUsage, lastUsage        map[string]usage
}

// newWorld starts everything but the agents.
func newWorld(t *testing.T, seed uint64) *world {
	haproxy := peers.Find(t, "haproxy", "/usr/sbin/haproxy")
	peers.Need(t, "ssh", "bash", "install")
	w := &world{t: t, program: harness.Program(t), logs: t.ArtifactDir(), rec: &recorder{history: newHistory(seed)},
		authority: newAuthority(t), provider: startProvider(t), schedule: newSchedule(seed), counts: map[string]int{}}
	w.upstreams = startUpstreams(t, w.rec)
	w.cluster = &harness.Cluster{Net: harness.NewNetwork(t, nodeCount)}
	w.balancer = startBalancer(t, haproxy)
	return w
}

func (w *world) startNodes() {
	own := kit.Must(os.Open("/proc/thread-self/ns/net"))(w.t)
	defer own.Close()
	for range nodeCount {
		w.startNode(&network.Host{File: own})
	}
	w.waitHealthy()
}

func (w *world) logOf(node int) string { return filepath.Join(w.logs, nodeName(node)+".log") }

// note adds an event to the history.
func (w *world) note(format string, args ...any) {
	e := event{now(), fmt.Sprintf(format, args...)}
	w.rec.with(func(h *history) { h.events = append(h.events, e) })
}

func (w *world) count(what string) { w.counts[what]++ }

// afterHealing calls f later in this step, when all nodes are ready and know all sessions.
func (w *world) afterHealing(f func()) { w.healed = append(w.healed, f) }

// finish reports on the run, and stops clients and agents. It must run before the cleanups of the test.
func (w *world) finish() {
	if w.t.Failed() && w.violations == 0 { // a step has given up
		w.judgeConnections()
		w.report([]violation{{check: "the run has stopped", at: now(), detail: "see the first error"}})
	}
	var events strings.Builder
	w.rec.with(func(h *history) {
		for _, e := range h.events {
			fmt.Fprintf(&events, "%9v  %s\n", e.at, e.text)
		}
	})
	if err := os.WriteFile(filepath.Join(w.logs, "events.log"), []byte(events.String()), 0o600); err != nil {
		w.t.Error(err)
	}
	w.t.Log(w.summary())
	for i := range nodeCount {
		if w.t.Failed() {
			w.t.Logf("the log of %s ends with:\n%s", nodeName(i), logLines(w.logOf(i), "", 10))
		}
	}
	for _, f := range w.traffic.running(anyFlow) {
		f.close()
	}
	for _, n := range w.nodes {
		defer n.stop(w.t) // also if another node does not stop
	}
}

func (w *world) summary() string {
	counts := maps.Clone(w.counts)
	counts["revalidations"] = int(w.provider.refreshes.Load())
	var b strings.Builder
	w.rec.with(func(h *history) {
		fmt.Fprintf(&b, "seed %d, %v, elder %s", h.seed, now(), nodeName(w.schedule.elder))
		for _, c := range h.connections {
			counts["frames, "+c.protocol] += c.frames[toUpstream] + c.frames[toClient]
			if c.opened != 0 {
				counts["connections, "+c.protocol]++
			}
			switch cause := h.cause(c); {
			case c.ended == 0 || c.closedByClient:
			case c.opened == 0:
				counts["refusals, cause: "+cause]++
			default:
				counts["cuts, cause: "+cause]++
			}
		}
	})
	for _, what := range slices.Sorted(maps.Keys(counts)) {
		fmt.Fprintf(&b, "\n%8d  %s", counts[what], what)
	}
	b.WriteString("\n{descriptors goroutines KiB} at the first and the last quiet point:")
	for _, name := range slices.Sorted(maps.Keys(w.lastUsage)) {
		fmt.Fprintf(&b, "\n  %-15s %v %v", name, w.firstUsage[name], w.lastUsage[name])
	}
	return b.String()
}
