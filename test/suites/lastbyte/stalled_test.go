// SPDX-License-Identifier: Apache-2.0

//go:build linux

package lastbyte

import (
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// A peer that does not read, such as a pager, keeps its connection until the deadline. Then it gets a reset.
func TestStalledPeersAreResetAtTheDeadline(t *testing.T) {
	t.Parallel()
	const ttl = 12 * time.Second
	f := newFixture(t)
	var checks sync.WaitGroup
	defer checks.Wait()

	for _, tr := range transports {
		for _, idleTimeout := range []time.Duration{0, ttl / 2} {
			earliest := now().Add(ttl)
			r := f.open(tr, ttl, idleTimeout)
			latest := now().Add(ttl + slack)

			r.upstream.sendWithoutReading(large)
			if idleTimeout == 0 {
				r.client.sendWithoutReading(large)
			} else { // the idle deadline is always near, and is put off again and again
				r.client.sendWithoutReading(pace{min: frameHeader, max: 64, rest: 100 * time.Millisecond})
			}
			r.expectResets(t, &checks, earliest, latest)
		}
	}
}

// As in a paused container, no process of the agent runs. Each proxy process has its own fuse, also an old one.
func TestStalledPeersAreResetWhileTheAgentIsFrozen(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	var rounds []*round
	connect := func(ttl time.Duration) {
		for _, tr := range transports {
			r := f.open(tr, ttl, 0)
			r.client.sendWithoutReading(large)
			r.upstream.sendWithoutReading(large)
			rounds = append(rounds, r)
		}
	}
	connect(time.Hour)
	f.agent.Upgrade(t)
	connect(10 * time.Second) // their gate is shut when the fuse blows
	for _, r := range rounds {
		eventually(t, "full windows", func() error { return errors.Join(r.client.stalled(), r.upstream.stalled()) })
	}

	thaw := f.freeze()
	var checks sync.WaitGroup
	for _, r := range rounds {
		r.expectResets(t, &checks, 0, now().Add(bounds[frozen]))
	}
	checks.Wait()

	left, err := sockets(f.agent.EnforcerPID())
	for _, r := range rounds {
		if err != nil || left[r.flows[0].ports()] || left[r.flows[1].ports()] {
			t.Errorf("round %d has a socket left: %v", r.number, err)
		}
	}

	thaw()
	f.agent.WaitReady(t)
	again := *rounds[0]
	if err := again.meet(f, rand.New(rand.NewPCG(1, 0))); err != nil {
		t.Fatalf("the session has not outlasted the pause: %v", err)
	}
	again.client.stop()
	again.upstream.stop()
}

// open returns a round whose ends are connected, and neither send nor read.
func (f *fixture) open(tr transport, ttl, idleTimeout time.Duration) *round {
	f.t.Helper()
	r := &round{transport: tr, family: 4, number: f.rounds, from: clientAddr(4, int(f.rounds))}
	f.rounds++

	r.rand = rand.New(rand.NewPCG(r.number, 0))
	kit.Check(f.t, r.open(f, ttl, idleTimeout))
	f.t.Cleanup(r.client.stop)
	f.t.Cleanup(r.upstream.stop)
	return r
}

// freeze stops the privileged process, and freezes the cgroup of the proxy processes.
func (f *fixture) freeze() (thaw func()) {
	f.t.Helper()
	cgroup := kit.Must(bpf.CgroupOf(f.agent.Name))(f.t)
	setFrozen := func(value string) {
		if err := os.WriteFile(filepath.Join(cgroup, "cgroup.freeze"), []byte(value), 0); err != nil {
			f.t.Error(err)
		}
	}
	thaw = sync.OnceFunc(func() {
		setFrozen("0")
		harness.Signal(f.t, f.agent.EnforcerPID(), syscall.SIGCONT)
	})
	f.t.Cleanup(thaw)

	stop(f.t, f.agent.EnforcerPID())
	setFrozen("1")
	return thaw
}

// expectResets starts a check for each end. It looks only at the state of the socket, because a read would open the
// window, and the agent's host would answer that with a reset.
func (r *round) expectResets(t *testing.T, checks *sync.WaitGroup, earliest, latest session.Instant) {
	for name, e := range r.ends() {
		checks.Go(func() {
			for {
				overdue := now() > latest
				info, err := e.tcpInfo()
				switch {
				case err == nil && info.State == unix.BPF_TCP_CLOSE:
					if early := earliest.Sub(now()); early > 0 {
						t.Errorf("round %d (%s): the %s is cut %v early", r.number, r.transport, name, early)
					}
					return
				case err != nil, overdue:
					t.Errorf("round %d (%s): the %s has got no reset: %v", r.number, r.transport, name, err)
					return
				}
				time.Sleep(20 * time.Millisecond)
			}
		})
	}
}

func (e *end) sendWithoutReading(p pace) {
	e.pace = p
	e.wg.Go(e.send)
}

// stalled returns nil if an end that does not read has received nothing for a while.
func (e *end) stalled() error {
	info, err := e.tcpInfo()
	if err == nil && info.Last_data_recv < 300 {
		return fmt.Errorf("data has arrived %d ms ago", info.Last_data_recv)
	}
	return err
}

func (e *end) tcpInfo() (info *unix.TCPInfo, err error) {
	conn := e.conn
	if secure, ok := conn.(*tls.Conn); ok {
		conn = secure.NetConn()
	}
	raw, err := conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		return nil, err
	}

	closed := raw.Control(func(fd uintptr) { info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) })
	return info, errors.Join(closed, err)
}
