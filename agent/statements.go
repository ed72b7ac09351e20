// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/curfew-proxy/curfew/agent/hostclock"
	"github.com/curfew-proxy/curfew/agent/rundir"
	"github.com/curfew-proxy/curfew/internal/statements"
)

// newStatementList makes the list of statements that may still run.
func (p *proxyProcess) newStatementList() *statements.List {
	bootID, _ := hostclock.BootID() // the session table has read it, too
	return statements.New(statements.Config{Clock: p.clock, Log: p.log, BootID: bootID,
		Dir: filepath.Join(p.initial.State, "statements"), SlotDir: rundir.SlotDir(p.initial.Run),
		Session: p.table.Latest, Changed: p.audit.StatementChanged,
		Alone: func() bool { return len(p.handover.OldProcesses()) == 0 },
		Stop: func(ctx context.Context, e statements.Entry) (int, error) {
			if p.proxy == nil { // an order from the cluster can come before the listeners are open
				return 0, fmt.Errorf("%w: the agent is starting", statements.ErrNotTried)
			}
			return p.proxy.StopStatement(ctx, e)
		}})
}

// countStatements is metrics.Sources.Statements.
func (p *sessionParts) countStatements() int {
	count, _ := p.terminator.Statements.Summary()
	return count
}
