// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/util/throttle"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// Supervisor is the privileged process. Run can be called only once.
type Supervisor struct {
	cfg      Config
	log      *slog.Logger
	retryLog throttle.Log

	objects   *bpf.Objects
	destroyer *bpf.Destroyer
	cgroup    string // its directory
	killer    *sharedKiller

	// Only for the goroutine of keepProxyRunning.
	settings  Settings // the last that a proxy process has accepted
	records   *os.File // for the next proxy process
	everReady bool     // a proxy process has been ready
	current   *watched // the proxy process before and after Run; or nil

	accepted atomic.Pointer[Settings] // a copy of settings for other goroutines

	retirees  retirees
	resumed   bool     // Resume has done the work of setUp
	upgraded  *attempt // the upgrade for which Run returns; or nil
	stopAsked bool     // of the last program of this process

	sweepFailed bool // the last one; only for the goroutine of sweepLoop

	counters counters
	silent   atomic.Bool   // heartbeats are missing: sweep more often
	sweepNow chan struct{} // has room for one: sweep now
	swept    chan struct{} // has room for one: a sweep is done, so send the counters
	reload   chan struct{} // has room for one: reload
	offers   chan *offer   // new settings
	upgrade  chan struct{} // has room for one: upgrade
	attempts chan *attempt // upgrades
	serving  chan struct{} // closed when the first proxy process is ready
	abort    chan struct{} // closed to end the drain early
}

// New returns a Supervisor.
func New(cfg Config) (*Supervisor, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	return &Supervisor{
		cfg: cfg, log: cfg.Log, records: cfg.Records,
		upgrade: make(chan struct{}, 1), attempts: make(chan *attempt),
		sweepNow: make(chan struct{}, 1), reload: make(chan struct{}, 1), offers: make(chan *offer),
		swept: make(chan struct{}, 1), serving: make(chan struct{}), abort: make(chan struct{}),
	}, nil
}

// Signals returns a channel for RunWithSignals. From now on the signals that RunWithSignals handles do not end the process.
func Signals() chan os.Signal {
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, unix.SIGTERM, unix.SIGINT, unix.SIGHUP, unix.SIGUSR2)
	return signals
}

// RunWithSignals calls Run and handles signals: SIGTERM and SIGINT drain the proxy process, a second one ends its
// connections at once, SIGHUP reloads, and SIGUSR2 upgrades. Signals after the second one are ignored.
func (s *Supervisor) RunWithSignals(ctx context.Context, signals chan os.Signal) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer func() {
		if r, ok := errors.AsType[*Replacement](err); ok {
			r.signals, r.State.Stop, r.State.Reload = signals, ctx.Err() != nil, len(s.reload) > 0
		} else {
			signal.Stop(signals)
		}
	}()
	signalled := s.stopAsked // ctx does not tell: the same signal may have ended it
	if signalled {
		cancel()
	}
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	for {
		select {
		case err := <-done:
			return err
		case sig := <-signals:
			switch {
			case sig == unix.SIGHUP:
				s.Reload()
			case sig == unix.SIGUSR2:
				wait.Wake(s.upgrade)
			case !signalled:
				signalled = true
				cancel()
			default:
				close(s.abort)
				return <-done
			}
		}
	}
}

// Run keeps a proxy process running until ctx is done. Then it drains the proxy process, destroys the remaining connections, and
// removes the pins and the cgroup. It returns an error if it cannot start, or if something is left. After an upgrade it
// returns a *Replacement, and everything goes on.
func (s *Supervisor) Run(ctx context.Context) error {
	if err := s.setUp(); err != nil {
		return errors.Join(err, s.tearDown())
	}
	g, _ := errgroup.WithContext(ctx) // not its context: the sweeps end after the proxy process
	sweeping, stopSweeping := context.WithCancel(context.Background())
	g.Go(func() error { return s.sweepLoop(sweeping) })
	g.Go(func() error { return s.watchdogLoop(sweeping) })
	reloading, stopReloading := context.WithCancel(ctx)
	g.Go(func() error { return s.reloadLoop(reloading) })
	g.Go(func() error {
		defer stopSweeping()
		defer stopReloading()
		return s.keepProxyRunning(ctx)
	})
	err := g.Wait()
	if errors.Is(err, errPaused) {
		return s.replacement()
	}
	return errors.Join(err, s.tearDown())
}

func (s *Supervisor) setUp() (err error) {
	if s.resumed {
		return nil
	}
	settings, err := s.cfg.Load()
	if err != nil {
		return err
	}
	s.useSettings(settings)
	if err := setOOMScore("self", oomScore); err != nil {
		s.log.Warn("enforcer is not protected when memory runs out", "error", err)
	}
	if s.cfg.Userspace {
		s.log.Warn("enforcement is in user space: if the proxy process hangs, sessions won't be terminated")
		return nil
	}
	if s.objects, err = bpf.Load(s.cfg.BPF); err != nil {
		return err
	}
	if err := s.objects.SweepError(); err != nil {
		s.log.Warn("bpf_sock_destroy cannot be used: sweeps list sockets and destroy them by netlink", "error", err)
	}
	if s.cgroup, err = bpf.CreateCgroup(s.cfg.BPF.Instance); err != nil {
		return err
	}
	if err := s.objects.AttachGate(s.cgroup); err != nil {
		return err
	}
	return s.setUpKiller()
}

func (s *Supervisor) setUpKiller() (err error) {
	if s.destroyer, err = bpf.NewDestroyer(); err != nil {
		return err
	}
	s.killer = &sharedKiller{}
	s.killer.Killer, err = bpf.NewKiller(s.destroyer, s.cgroup)
	return err
}

func (s *Supervisor) tearDown() error {
	var errs []error
	if s.cgroup != "" {
		errs = append(errs, bpf.KillCgroup(s.cgroup), bpf.RemoveCgroup(s.cgroup))
	}
	if s.objects != nil {
		errs = append(errs, s.objects.Unpin())
	}
	if s.destroyer != nil {
		errs = append(errs, s.destroyer.Close())
	}
	return errors.Join(errs...)
}

// ExitTryAgain is the exit status of a proxy process that waits for a name to resolve (EX_TEMPFAIL). A new process
// also gets a new sandbox, with the resolver's files that have appeared since.
const ExitTryAgain = 75

const tryAgainAfter = 2 * time.Second

// keepProxyRunning starts the proxy process again and again until ctx is done. It returns an error if the first one fails before
// it is ready.
func (s *Supervisor) keepProxyRunning(ctx context.Context) error {
	var pause backoff
	for {
		started := time.Now()
		err := s.runProxy(ctx)
		if errors.Is(err, errPaused) {
			return err
		}
		for left := s.clearUp(); left != nil; left = s.clearUp() {
			s.log.Error("connections from the previous proxy process remain", "error", left)
			if !wait.For(ctx, time.Second) {
				return nil // the gate is shut, and the next start destroys them
			}
		}
		if ctx.Err() != nil {
			if err != nil {
				s.log.Error("proxy did not shut down cleanly", "error", err)
			}
			return nil
		}
		if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == ExitTryAgain {
			s.retryLog.Warn(s.log, "the proxy process cannot start yet: waiting", "try_again_in", tryAgainAfter)
			s.tell("STATUS=waiting for this node's name to resolve")
			if !wait.For(ctx, tryAgainAfter) {
				return nil
			}
			continue
		}
		if !s.everReady {
			return fmt.Errorf("the proxy process failed to start: %w", err)
		}
		delay := pause.next(time.Since(started))
		s.log.Error("proxy ended", "error", err, "restart_in", delay)
		s.tell("STATUS=proxy exited, restarting")
		if !wait.For(ctx, delay) {
			return nil
		}
	}
}

// tell sends a state to the service manager, and logs errors.
func (s *Supervisor) tell(state string) {
	if err := notifyManager(state); err != nil {
		s.retryLog.Warn(s.log, "the service manager was not notified", "error", err)
	}
}

// FeedWatchdog tells the service manager that this process lives, until stop is called.
func FeedWatchdog(log *slog.Logger) (stop func()) {
	ctx, stop := context.WithCancel(context.Background())
	go func() { _ = (&Supervisor{log: log}).watchdogLoop(ctx) }() // returns nil
	return stop
}

func (s *Supervisor) watchdogLoop(ctx context.Context) error {
	every := watchdogInterval()
	if every == 0 {
		return nil
	}
	for {
		s.tell("WATCHDOG=1")
		if !wait.For(ctx, every) {
			return nil
		}
	}
}

// backoff is the pause before a restart: first none, then 100 ms, doubled each time up to 5 s. After a proxy process that ran for
// 30 s it starts again.
type backoff struct{ wait time.Duration }

func (b *backoff) next(ran time.Duration) time.Duration {
	if ran >= 30*time.Second {
		b.wait = 0
	}
	wait := b.wait
	b.wait = min(max(2*wait, 100*time.Millisecond), 5*time.Second)
	return wait
}

// exitError describes the exit of the proxy process.
func exitError(err error) error {
	if err == nil {
		return errors.New("exited with status 0")
	}
	return fmt.Errorf("exited: %w", err)
}
