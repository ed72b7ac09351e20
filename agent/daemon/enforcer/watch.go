// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	checkInterval = 50 * time.Millisecond // between checks while the proxy process starts, or heartbeats are missing
	silenceAfter  = 4 * HeartbeatInterval // without heartbeats, until sweeps run more often
	// hurryTimeout is for leaving the cluster, cancelling statements and the last audit records, after a second signal.
	hurryTimeout = 15 * time.Second
)

// Why a proxy process was killed.
var (
	errNotReady   = errors.New("the proxy process wasn't ready in time")
	errHung       = errors.New("no heartbeat from the proxy process")
	errPairClosed = errors.New("the proxy process closed the socket pair")
	errDrainTime  = errors.New("the proxy process did not drain in time")
)

// watched is one run of the proxy process.
//
//	starting --Ready--> serving --stop--> draining --exit--> (gone)
//	    |                  |                  |
//	    +--readyTimeout----+--HangTimeout-----+--DrainTimeout, hurryTimeout--> killed
type watched struct {
	*Supervisor
	child   *child
	server  *server
	events  chan event
	exited  chan error
	served  chan error
	stopped chan struct{} // closed when events has no receiver any more
	stop    sync.Once
	started time.Time
	checked time.Time // the last call of checkHeartbeats
	overdue bool      // it found no recent heartbeat
	ready   bool
	drainBy <-chan time.Time // set while draining

	offered  map[uint32]*offer // without an answer, by seq
	offerSeq uint32            // of the last offer

	outgoing *attempt      // the upgrade that is to replace this process; or nil
	incoming *attempt      // the upgrade that has started it, until it is ready; or nil
	pausing  chan struct{} // this program is to be replaced
}

// observe begins to serve a proxy process. The caller must call end or pause.
func (s *Supervisor) observe(c *child) *watched {
	w := &watched{
		Supervisor: s, child: c, started: time.Now(), offered: map[uint32]*offer{},
		stopped: make(chan struct{}), pausing: make(chan struct{}),
		events: make(chan event), exited: make(chan error, 1), served: make(chan error, 1),
	}
	w.server = &server{file: c.pair, pair: c.raw, started: w.started, killer: s.killer, log: s.log, events: w.events,
		stopped: w.stopped}
	exited, served := w.exited, w.served
	go func() { exited <- c.wait() }()
	go func() { served <- w.server.serve() }()
	return w
}

// runProxy starts a proxy process, and waits for its end and that of its successors. It returns nil if the proxy process
// has drained, and errPaused if this program is to be replaced.
func (s *Supervisor) runProxy(ctx context.Context) error {
	w := s.current
	if s.current = nil; w == nil {
		c, err := s.startChild(launch{settings: s.settings, records: s.records, replacement: s.everReady})
		if err != nil {
			return err
		}
		w = s.observe(c)
	}
	err := w.watch(ctx)
	for ; errors.Is(err, errReplaced); err = w.watch(ctx) {
		w = w.retire()
	}
	s.silent.Store(false)
	if errors.Is(err, errPaused) {
		err = w.pause()
		if s.upgraded.paused <- err; err == nil {
			s.current = w
			return errPaused
		}
	}
	w.end()
	w.failOffers()
	w.failUpgrade(err)
	s.retirees.endAll()
	return err
}

// end kills the process, waits for the goroutines of this run and closes the pair.
func (w *watched) end() {
	w.stop.Do(func() { close(w.stopped) })
	select {
	case <-w.exited: // its ID may be in use again
		w.exited = nil
	default:
	}
	if w.exited != nil {
		_ = w.child.process.Kill() // it may have exited
		<-w.exited
	}
	if w.served != nil {
		_ = unix.Shutdown(w.child.fd, unix.SHUT_RDWR) // ends serve
		<-w.served
	}
	_ = w.child.pair.Close()
}

// pause stops serving the process, which goes on. After an error the caller must call end.
func (w *watched) pause() error {
	if w.served == nil {
		return errPairClosed
	}
	w.server.pause()
	w.stop.Do(func() { close(w.stopped) })
	err := <-w.served
	if w.served = nil; errors.Is(err, errPaused) {
		return nil
	}
	return cmp.Or(err, errPairClosed)
}

// watch returns when the proxy process has exited, or must be killed.
func (w *watched) watch(ctx context.Context) error {
	check := time.NewTimer(checkInterval)
	defer check.Stop()
	stop := ctx.Done()
	var abort <-chan struct{} // nil until the drain has begun
	for {
		select {
		case err := <-w.exited:
			w.exited = nil
			if err == nil && w.drainBy != nil {
				return nil
			}
			return exitError(err)
		case err := <-w.served:
			if err := w.notServed(err); err != nil {
				return err
			}
		case e := <-w.events:
			w.handle(e)
		case <-stop:
			stop, abort = nil, w.abort
			if err := w.drain(cmp.Or(w.settings.DrainTimeout, w.cfg.DrainTimeout)); err != nil {
				return err
			}
		case <-w.drainBy:
			return errDrainTime
		case <-abort:
			abort = nil
			if err := w.drain(hurryTimeout); err != nil {
				return err
			}
		case o := <-w.newOffers():
			w.sendOffer(o)
		case u := <-w.newUpgrades():
			w.beginUpgrade(ctx, u)
		case err := <-w.outgoing.rehearsal():
			if w.commit(err) {
				return errReplaced
			}
		case <-w.pauses():
			return errPaused
		case <-w.swept:
			w.report()
		case <-check.C:
			if err := w.checkHeartbeats(); err != nil {
				return err
			}
			check.Reset(w.nextCheck())
		}
	}
}

// notServed handles the result of serve. It returns an error unless the process may close the pair.
func (w *watched) notServed(err error) error {
	if w.served = nil; err != nil {
		return fmt.Errorf("invalid message from the proxy process: %w", err)
	}
	if w.drainBy == nil {
		return w.exitOr(errPairClosed)
	}
	return nil
}

// exitOr waits briefly for the exit of a proxy process that has closed the pair. It returns the exit status, or otherwise.
func (w *watched) exitOr(otherwise error) error {
	select {
	case err := <-w.exited:
		w.exited = nil
		return exitError(err)
	case <-time.After(silenceAfter):
		return otherwise
	}
}

func (w *watched) handle(e event) {
	switch e.typ {
	case typeReady:
		if !w.ready {
			w.log.Info("proxy is ready", "pid", w.child.process.Pid, "after", time.Since(w.started))
		}
		if !w.everReady {
			close(w.serving)
		}
		w.ready, w.everReady = true, true
		w.tell("READY=1\nSTATUS=serving")
		w.finishUpgrade()
	case typeAccepted, typeRefused:
		w.incoming.note(e)
		w.receiveAnswer(e)
	case typeGoodbye:
		w.log.Info("proxy has drained")
	}
}

// drain tells the proxy process to stop. The second call tells it to end its connections now.
func (w *watched) drain(timeout time.Duration) error {
	w.tell("STOPPING=1")
	w.drainBy = time.After(timeout)
	if err := send(w.child.fd, &message{typ: typeDrain}); err != nil {
		return fmt.Errorf("drain: %w", err)
	}
	return nil
}

// nextCheck returns the time until heartbeats can be missing, but at least checkInterval.
func (w *watched) nextCheck() time.Duration {
	if !w.ready || w.silent.Load() {
		return checkInterval
	}
	return max(silenceAfter-w.server.silence(), checkInterval)
}

// checkHeartbeats makes sweeps run more often while heartbeats are missing. It returns an error after HangTimeout.
func (w *watched) checkHeartbeats() error {
	late := time.Since(w.checked) > silenceAfter
	w.checked = time.Now()
	if !w.ready {
		if waited := time.Since(w.started); waited > readyTimeout || w.incoming != nil && waited > commitTimeout {
			return errNotReady
		}
		return nil
	}
	// The enforcer itself may have been stopped, so that heartbeats wait to be read. Only a second look counts.
	silence, overdue := w.server.silence(), w.overdue
	w.overdue = silence > silenceAfter
	if w.overdue && (late || !overdue) {
		return nil
	}
	if silent := silence > silenceAfter; silent != w.silent.Load() {
		w.log.Warn("proxy heartbeats", "missing", silent)
		w.silent.Store(silent)
		if silent {
			w.counters.missed.Add(1)
			wait.Wake(w.sweepNow)
		}
	}
	if silence > w.cfg.HangTimeout {
		return fmt.Errorf("%w for %v", errHung, silence.Round(time.Millisecond))
	}
	return nil
}
