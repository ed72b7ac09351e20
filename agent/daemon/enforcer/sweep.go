// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"context"
	"time"

	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	sweepInterval       = time.Second
	silentSweepInterval = 250 * time.Millisecond // while heartbeats are missing
)

// sweepLoop destroys the sockets of ended sessions without a request of the proxy process, until ctx is done.
func (s *Supervisor) sweepLoop(ctx context.Context) error {
	ticker := time.NewTicker(sweepInterval)
	defer ticker.Stop()
	for often := false; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-s.sweepNow:
		case <-ticker.C:
		}
		switch silent := s.silent.Load(); {
		case silent && !often:
			ticker.Reset(silentSweepInterval)
			often = true
		case often && !silent:
			ticker.Reset(sweepInterval)
			often = false
		}
		s.sweep()
		wait.Wake(s.swept)
	}
}

// sweep logs errors, because the gate is shut, and the next sweep follows soon.
func (s *Supervisor) sweep() {
	if s.cfg.Userspace {
		return
	}
	// A running proxy process tells clients why they are cut, and cancels their statements. That needs the sockets.
	sweep := s.objects.SweepIfOverdue
	if s.silent.Load() {
		sweep = s.objects.Sweep
	} else if !s.objects.SweepWanted() && !s.sweepFailed {
		return
	}
	done, err := sweep()
	if err != nil {
		s.retryLog.Error(s.log, "sweep", "error", err)
	}
	s.sweepFailed = err != nil
	s.counters.sweeps.Add(1)
	destroyed, left := 0, 0
	for _, r := range done {
		switch r.Outcome {
		case bpf.Destroyed:
			destroyed++
		case bpf.Survived, bpf.Failed:
			left++
		}
	}
	s.logSwept(destroyed, left)
}

func (s *Supervisor) logSwept(destroyed, left int) {
	s.counters.swept.Add(uint64(destroyed))
	if destroyed+left > 0 {
		s.log.Info("swept", "destroyed", destroyed, "left", left)
	}
}

// clearUp kills the processes, destroys the sockets and deletes the sessions of a proxy process that has ended.
func (s *Supervisor) clearUp() error {
	if s.cfg.Userspace {
		return nil // the kernel has closed the sockets
	}
	id, err := bpf.CgroupID(s.cgroup)
	if err != nil {
		return err
	}
	destroyed, err := bpf.EndCgroup(id)
	s.logSwept(destroyed, 0)
	if err != nil {
		return err
	}
	return s.objects.DeleteSessions()
}
