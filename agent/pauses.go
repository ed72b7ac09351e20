// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"time"

	"github.com/curfew-proxy/curfew/agent/internal/members/pauses"
	"github.com/curfew-proxy/curfew/agent/replication"
	"github.com/curfew-proxy/curfew/agent/session"
)

// newPauseWatcher makes the part that counts the pauses of this host. Timebase is nil without a cluster.
func (p *proxyProcess) newPauseWatcher(timebase *replication.Timebase, bootID string) *pauses.Watcher {
	ledger := pauses.NewLedger(session.Origin{}, p.clock)
	if timebase != nil {
		ledger = timebase.Pauses()
	}

	return pauses.NewWatcher(pauses.Config{Ledger: ledger, Table: p.table, Dir: p.initial.State, BootID: bootID,
		Log: p.log, WatchWall: pauses.WatchWall,
		Changed: func(more time.Duration) {
			p.terminator.CountPauses()
			p.tokens.CountPause(more)
		}})
}
