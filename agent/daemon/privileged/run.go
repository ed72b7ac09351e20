// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package privileged implements the process that runs as root. It reads the configuration, writes the audit log, and
// tests and executes new programs during upgrades. Package enforcer does its work in the kernel. It must not read from
// the network.
package privileged

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/curfew-proxy/curfew/agent/daemon/enforcer"
)

// drainMargin is the time between the end of the drain timeout and the kill of the proxy process.
const drainMargin = 15 * time.Second

// Options are agent.Options.
type Options struct {
	ConfigPath           string
	ProxyArgs, CheckArgs []string
	Interrupted          <-chan struct{}
	Join                 string
	Log                  *slog.Logger
}

// Run is agent.Run.
func Run(ctx context.Context, o Options) error {
	signals := enforcer.Signals() // before curfew reload can find this process
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	go func() { // the channel of an earlier signal may be closed only later
		select {
		case <-o.Interrupted:
			stop()
		case <-ctx.Done():
		}
	}()
	var e *process
	var err error
	if Resuming() {
		e, err = resume(o, signals)
	} else {
		e, err = start(ctx, o)
	}
	if errors.Is(err, errStoppedWaiting) {
		return nil
	}
	if err != nil {
		return err
	}
	defer e.close()
	err = e.supervisor.RunWithSignals(ctx, signals)
	if r, ok := errors.AsType[*enforcer.Replacement](err); ok {
		return e.replace(r)
	}
	return err
}
