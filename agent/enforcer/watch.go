// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

const (
	checkInterval = 50 * time.Millisecond // between checks while the proxy process starts, or heartbeats are missing
	silenceAfter  = 4 * HeartbeatInterval // without heartbeats, until sweeps run more often
	// hurryTimeout is for leaving the cluster, cancelling statements and the last audit records, after a second signal.
	hurryTimeout = 5 * time.Second
)

// Why a proxy process was killed.
var (
	errNotReady   = errors.New("the proxy process is not ready in time")
	errHung       = errors.New("the proxy process has sent no heartbeat")
	errPairClosed = errors.New("the proxy process has closed the pair")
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
	started time.Time
	checked time.Time // the last call of checkHeartbeats
	overdue bool      // it found no recent heartbeat
	ready   bool
	drainBy <-chan time.Time // set while draining

	offered  map[uint32]*offer // without an answer, by seq
	offerSeq uint32            // of the last offer
}

// runProxy starts a proxy process and waits for its end. It returns nil if the proxy process has drained.
func (s *Supervisor) runProxy(ctx context.Context) error {
	c, err := s.startChild()
	if err != nil {
		return err
	}
	stopped := make(chan struct{})
	w := &watched{
		Supervisor: s, child: c, started: time.Now(),
		offered: map[uint32]*offer{},
		events:  make(chan event), exited: make(chan error, 1), served: make(chan error, 1),
	}
	w.server = &server{pair: c.raw, started: w.started, killer: s.killer, log: s.log, events: w.events, stopped: stopped}
	go func() { w.exited <- c.cmd.Wait() }()
	go func() { w.served <- w.server.serve() }()
	err = w.watch(ctx)
	close(stopped)
	_ = c.cmd.Process.Kill() // it may have exited
	w.join()
	w.failOffers()
	s.silent.Store(false)
	return err
}

// join waits for the goroutines of this run and closes the pair.
func (w *watched) join() {
	if w.exited != nil {
		<-w.exited
	}
	if w.served != nil {
		_ = unix.Shutdown(w.child.fd, unix.SHUT_RDWR) // ends serve
		<-w.served
	}
	_ = w.child.pair.Close()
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
			w.served = nil
			if err != nil {
				return fmt.Errorf("invalid message from the proxy process: %w", err)
			}
			if w.drainBy == nil {
				return w.exitOr(errPairClosed)
			}
		case e := <-w.events:
			w.handle(e)
		case <-stop:
			stop, abort = nil, w.abort
			if err := w.drain(w.cfg.DrainTimeout); err != nil {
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
			w.log.Info("proxy is ready", "pid", w.child.cmd.Process.Pid, "after", time.Since(w.started))
		}
		if !w.everReady {
			close(w.serving)
		}
		w.ready, w.everReady = true, true
		w.tell("READY=1\nSTATUS=serving")
	case typeAccepted, typeRefused:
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
		if time.Since(w.started) > readyTimeout {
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
			wake(w.sweepNow)
		}
	}
	if silence > w.cfg.HangTimeout {
		return fmt.Errorf("%w for %v", errHung, silence.Round(time.Millisecond))
	}
	return nil
}
