// SPDX-License-Identifier: Apache-2.0

//go:build linux

package grants

import (
	"crypto/tls"
	"net"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

const (
	moment = 6 * time.Second
	// slack allows for the error with which one node reads the clock of another.
	slack = 500 * time.Millisecond
)

// connectForAMoment returns a connection at the node back, and the period in which its grant ends. It began under a
// long grant, whose revocation has moved its end back.
func (p *pair) connectForAMoment(t *testing.T) (c net.Conn, earliest, latest time.Time) {
	bob := p.newHolder(t, "bob")
	c = bob.connect(t, p.back)

	earliest = time.Now().Add(moment - slack)
	give(t, p.front.Agent, "bob", moment)
	latest = time.Now().Add(moment + slack)

	revoke(t, p.front.Agent, bob.grant)
	return c, earliest, latest
}

// mustEndBetween sends probes until one does not pass. A late probe does not make it fail.
func mustEndBetween(t *testing.T, earliest, latest time.Time, passes func() bool) {
	t.Helper()
	kit.Eventually(t, "the end of the grant", func() bool {
		sent := time.Now()
		passed := passes()
		if passed && sent.After(latest) {
			t.Fatalf("data passes %v after the end", sent.Sub(latest))
		}
		return !passed
	})

	if early := time.Until(earliest); early > 0 {
		t.Errorf("the connection has ended %v early", early)
	}
}

func TestKernelEndsAGrantWithoutTheAgent(t *testing.T) {
	t.Parallel()
	p := startPair(t, -time.Hour)
	c, earliest, latest := p.connectForAMoment(t)

	harness.Signal(t, p.back.ProxyPID(t), syscall.SIGSTOP)
	harness.Signal(t, p.back.EnforcerPID(), syscall.SIGSTOP)

	mustEndBetween(t, earliest, latest, func() bool { return isAcknowledged(t, c) })
}

// isAcknowledged sends a byte, and reports whether the peer's kernel takes it before it was sent twice more.
func isAcknowledged(t *testing.T, c net.Conn) bool {
	raw, err := c.(*tls.Conn).NetConn().(*net.TCPConn).SyscallConn()
	kit.Check(t, err)
	kit.Check(t, c.SetDeadline(time.Now().Add(kit.Patience)))
	if _, err := c.Write([]byte{1}); probe.IsEnd(t, err) {
		return false
	}

	var info *unix.TCPInfo
	kit.Eventually(t, "the fate of a byte", func() bool {
		kit.Check(t, raw.Control(func(fd uintptr) { info, err = unix.GetsockoptTCPInfo(int(fd), unix.SOL_TCP, unix.TCP_INFO) }))
		kit.Check(t, err)
		return info.Unacked == 0 || info.Retransmits >= 2
	})
	return info.Unacked == 0 && info.State == unix.BPF_TCP_ESTABLISHED
}
