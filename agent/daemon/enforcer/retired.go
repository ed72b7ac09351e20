// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/session"
)

const (
	retireeCheck = time.Second
	// ageMargin is how long after Settings.MaxAge an old process is killed. Its successor ends it in order before.
	ageMargin = 5 * time.Second
)

var (
	errTooOld     = errors.New("it reached its maximum age")
	errNoSessions = errors.New("the process that held its sessions exited")
)

// retirees are the old proxy processes, which relay their connections until those end. Safe for concurrent use.
type retirees struct {
	maxAge atomic.Int64 // Settings.MaxAge

	mu  sync.Mutex
	all []*retiree
}

// retiree is an old proxy process.
type retiree struct {
	*watched
	since   session.Instant // the commit
	retired chan struct{}   // closed when it has said so, or is gone
	leave   chan error      // gets errPaused, or why the process must end
	left    chan struct{}   // closed when it is no longer watched
	paused  bool            // it goes on; valid after left
}

// add watches a process until it ends.
func (list *retirees) add(w *watched, since session.Instant) *retiree {
	r := &retiree{watched: w, since: since, retired: make(chan struct{}), leave: make(chan error, 1),
		left: make(chan struct{})}
	list.mu.Lock()
	defer list.mu.Unlock()
	list.all = append(slices.DeleteFunc(list.all, (*retiree).gone), r)
	go r.run(&list.maxAge)
	return r
}

func (r *retiree) gone() bool {
	select {
	case <-r.left:
		return true
	default:
		return false
	}
}

func (r *retiree) run(maxAge *atomic.Int64) {
	defer close(r.left)
	retired := sync.OnceFunc(func() { close(r.retired) })
	defer retired()
	err := r.watch(maxAge, retired)
	if errors.Is(err, errPaused) {
		if err = r.pause(); err == nil {
			r.paused = true
			return
		}
	}
	if r.end(); err == nil || errors.Is(err, errNoSessions) {
		r.log.Info("old proxy process exited", "pid", r.child.process.Pid)
	} else {
		r.log.Error("old proxy process exited, closing its connections", "pid", r.child.process.Pid, "error", err)
	}
}

// watch returns nil when the process has exited in order, and otherwise why it must be killed.
func (r *retiree) watch(maxAge *atomic.Int64, retired func()) error {
	check := time.NewTicker(retireeCheck)
	defer check.Stop()
	for silent := 0; ; {
		select {
		case err := <-r.exited:
			if r.exited = nil; err != nil {
				return exitError(err)
			}
			return nil
		case err := <-r.served:
			if r.served = nil; err != nil { // otherwise it exits, or counts as hung
				return fmt.Errorf("invalid message: %w", err)
			}
		case e := <-r.events:
			if e.typ == typeRetired {
				retired()
			}
		case err := <-r.leave:
			return err
		case <-check.C:
			// The enforcer itself may have been stopped, so that heartbeats wait to be read. Only a second look counts.
			if silent++; r.server.silence() <= r.cfg.HangTimeout {
				silent = 0
			} else if silent > 1 {
				return errHung
			}
			if limit := time.Duration(maxAge.Load()); limit > 0 && bpf.Now().Sub(r.since) > limit+ageMargin {
				return errTooOld
			}
		}
	}
}

// leaveAll stops watching, for a reason. It returns the processes that go on.
func (list *retirees) leaveAll(why error) []*retiree {
	list.mu.Lock()
	defer list.mu.Unlock()
	all := list.all
	list.all = nil
	for _, r := range all {
		r.leave <- why
	}
	return slices.DeleteFunc(all, func(r *retiree) bool {
		<-r.left
		return !r.paused
	})
}

// endAll kills all old processes.
func (list *retirees) endAll() { list.leaveAll(errNoSessions) }
