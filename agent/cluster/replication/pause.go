// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/pauses"
	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// countPauses applies what the clock exchanges have shown: see package pauses. Only quorumLoop calls it.
func (e *Engine) countPauses() {
	var live []string
	for _, p := range e.livePeers() {
		live = append(live, p.name)
	}

	ledger := e.cfg.Timebase.Pauses()
	verdict, paused := ledger.Judge(live)
	if news := ledger.TakeNews(); !paused && !news {
		return
	}

	var missed func(session.Instant) time.Duration
	if paused {
		by := verdict.Pauses.Total().Round(time.Millisecond)
		e.cfg.Log.Warn("this host was paused: deadlines move up", "by", by.String())
		e.missNews() // first, or sessions that were busy elsewhere would end as idle
		e.cfg.Timebase.count(verdict)
		defer ledger.Counted()
		missed = verdict.Pauses.Since
	}
	if err := e.cfg.Table.CountPauses(missed); err != nil {
		e.retryLog.Error(e.cfg.Log, "ends after a pause not stored", "error", err)
	}
}

// missNews makes this node uninformed until it has compared its sessions again, as after any silence.
func (e *Engine) missNews() {
	now := e.cfg.Clock.Boot()
	for _, p := range e.allPeers() {
		p.mu.Lock()
		p.silentUntil = now
		p.appearLocked()
		p.mu.Unlock()
	}

	e.updateInformed()
	wait.Wake(e.syncWake)
}

// addPauses adds the pauses of a clock to a message, if it has any.
func (w *stateWriter) addPauses(o session.Origin, list pauses.List) {
	if list != nil {
		clock := &wire.PausedClock{Node: o.Node, Boot: o.Boot, Pauses: encodePauses(list)}
		w.b = appendMessage(w.b, &wire.State{Paused: []*wire.PausedClock{clock}})
	}
}

// learnPauses takes over the pauses in a message.
func (e *Engine) learnPauses(clocks []*wire.PausedClock) {
	for _, c := range clocks[:min(len(clocks), maxGone)] {
		if validNode(c.Node) {
			e.cfg.Timebase.Pauses().Learn(session.Origin{Node: c.Node, Boot: c.Boot}, decodePauses(c.Pauses))
		}
	}
}

func encodePauses(list pauses.List) (encoded []*wire.Pause) {
	for _, p := range list {
		encoded = append(encoded, &wire.Pause{At: int64(p.At), Length: int64(p.Length)})
	}
	return encoded
}

func decodePauses(encoded []*wire.Pause) (list pauses.List) {
	for _, p := range encoded {
		list = append(list, pauses.Pause{At: session.Instant(p.At), Length: time.Duration(p.Length)})
	}
	return list
}
