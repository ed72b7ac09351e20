// SPDX-License-Identifier: Apache-2.0

package pauses

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
	"github.com/curfew-proxy/curfew/internal/util/throttle"
)

// Config is what a Watcher needs. All fields are required.
type Config struct {
	Ledger *Ledger
	Table  *session.Table
	Dir    string // for FileName
	BootID string
	Log    *slog.Logger

	// WatchWall calls set at first, and then whenever the wall clock was set, until ctx is done.
	WatchWall func(ctx context.Context, set func()) error
}

// Watcher follows the wall clock, keeps a ledger on the disk, and tells the table which steps count.
type Watcher struct {
	cfg      Config
	retryLog throttle.Log

	version int           // of the ledger, when it was last applied
	missed  time.Duration // in all, at that time
}

// NewWatcher fills the ledger from its file. Call it before the ledger is used, and the table gets sessions.
func NewWatcher(cfg Config) *Watcher {
	w := &Watcher{cfg: cfg, version: -1}
	cfg.Ledger.wallBase, _ = readWallBase(cfg.Ledger.clock)

	body, err := os.ReadFile(w.path())
	if err == nil {
		err = cfg.Ledger.restore(body, cfg.BootID)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		cfg.Log.Error("earlier pauses of this host are unknown: sessions may end late", "file", w.path(), "error", err)
	}

	w.apply()
	return w
}

// Run works until ctx is done. It calls changed when the result of Table.Missed may have changed, with how much that
// has grown.
func (w *Watcher) Run(ctx context.Context, changed func(more time.Duration)) error {
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return w.cfg.WatchWall(ctx, w.cfg.Ledger.wake) })

	changed(0) // for the connections of an old process
	for {
		select {
		case <-ctx.Done():
			return group.Wait()
		case <-w.cfg.Ledger.changed:
		}

		if before := w.missed; w.apply() {
			changed(max(w.missed-before, 0))
		}
		if err := atomicfile.Write(w.path(), w.cfg.Ledger.encode(w.cfg.BootID)); err != nil {
			w.retryLog.Warn(w.cfg.Log, "clocks not stored: a restart may forget a pause of this host", "error", err)
		}
	}
}

// apply gives the steps to the table, and reports whether they or the host's pauses have changed.
func (w *Watcher) apply() bool {
	l := w.cfg.Ledger
	if by := l.checkWall(); by != 0 {
		w.cfg.Log.Warn("the wall clock jumped", "by", by.Round(time.Millisecond).String())
	}

	l.mu.RLock()
	changed := w.version != l.version
	counting := l.openStepsLocked()
	booted := time.Unix(0, int64(l.wallBase))
	w.version = l.version
	w.missed = l.own.Total()
	l.mu.RUnlock()

	if !changed {
		return false
	}

	var steps *session.ClockSteps
	if counting != nil {
		steps = &session.ClockSteps{Booted: booted, Last: counting[len(counting)-1].At, Since: counting.Since}
	}
	w.cfg.Table.SetClockSteps(steps)
	return true
}

func (w *Watcher) path() string { return filepath.Join(w.cfg.Dir, FileName) }
