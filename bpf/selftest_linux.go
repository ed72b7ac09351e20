// SPDX-License-Identifier: Apache-2.0

package bpf

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
)

// SelfTest checks that the gate works for the sockets of this process. It sends data over loopback in a session with an
// unused number, ends the session, and checks that no more data passes in either direction. It takes about 50 ms.
func (t *Tagger) SelfTest(number uint64) error { return t.repeatSelfTest(number, 10*time.Millisecond) }

// QuickTest is SelfTest for an agent that is serving. It does not wait for late data, so that the sweep hardly ever
// finds its socket, and counts it. Loopback delivers data before the write returns, unless the host is overloaded.
func (t *Tagger) QuickTest(number uint64) error { return t.repeatSelfTest(number, 0) }

// ErrGateOpen means that a self-test has got payload through the gate.
var ErrGateOpen = errors.New("data still passed after its session was terminated")

func (t *Tagger) repeatSelfTest(number uint64, wait time.Duration) error {
	var err error
	for attempt := range selfTests {
		// A sweep goes on while it finds sockets, and would destroy those of the next attempt, too.
		time.Sleep(time.Duration(attempt) * 10 * time.Millisecond)
		if err = t.selfTest(number, wait); !errors.Is(err, errSwept) {
			break
		}
	}
	if isSlow(err) {
		return fmt.Errorf("gate self-test: %w (hint: %s)", err, hintSlow)
	}
	if err != nil {
		return fmt.Errorf("gate self-test: %w", err)
	}
	return nil
}

// selfTests is the number of attempts. One fails if the sweep, which runs every second, destroys its socket.
const selfTests = 10

var errSwept = errors.New("a sweep destroyed the socket before the test finished")

// patience limits each wait for something that must happen. It takes microseconds, unless the host is starved.
const patience = 20 * time.Second

const hintSlow = "either the host is too busy for this test or a firewall is dropping loopback packets: " +
	"check both, then try again"

// isSlow reports whether a test has run out of time. That says nothing about the kernel's features.
func isSlow(err error) bool {
	return errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded) ||
		errors.Is(err, errSwept) || errors.Is(err, ErrGone)
}

func (t *Tagger) selfTest(number uint64, wait time.Duration) error {
	near, far, err := loopbackPair()
	if err != nil {
		return err
	}
	defer abortAll(near, far)
	if err := t.Open(number, Now().Add(time.Minute), Label{Subject: "self-test"}); err != nil {
		return err
	}
	_, err = t.Tag(near, number, session.ClientLeg, 0)
	if err == nil {
		err = errors.Join(pass(far, near), pass(near, far))
	}
	if err := errors.Join(err, t.End(number)); err != nil {
		return err
	}
	for _, from := range []*net.TCPConn{far, near} {
		if _, err := from.Write([]byte{1}); err != nil {
			return errSwept
		}
	}
	for _, to := range []*net.TCPConn{near, far} {
		switch err := receive(to, wait); {
		case err == nil:
			return ErrGateOpen
		case !errors.Is(err, os.ErrDeadlineExceeded):
			return errSwept
		}
	}
	return nil
}

// pass sends one byte and waits until it arrives.
func pass(from, to *net.TCPConn) error {
	if _, err := from.Write([]byte{1}); err != nil {
		return err
	}
	return receive(to, patience)
}

// receive waits for one byte. After the timeout it looks once more: Read does not look at all if this process gets no
// processor until then.
func receive(to *net.TCPConn, timeout time.Duration) error {
	if err := to.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	buf := make([]byte, 1)
	if _, err := to.Read(buf); !errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	return control(to, func(fd int) error {
		_, err := unix.Read(fd, buf)
		if errors.Is(err, unix.EAGAIN) {
			return os.ErrDeadlineExceeded
		}
		return err
	})
}

// loopbackPair returns both ends of a TCP connection over loopback.
func loopbackPair() (near, far *net.TCPConn, err error) {
	var lc net.ListenConfig
	lc.SetMultipathTCP(false)
	l, err := lc.Listen(context.Background(), "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, nil, err
	}
	defer l.Close()
	_ = l.(*net.TCPListener).SetDeadline(time.Now().Add(patience)) // fails only on a closed listener
	d := net.Dialer{Timeout: patience}
	d.SetMultipathTCP(false)
	c, err := d.Dial("tcp", l.Addr().String())
	if err != nil {
		return nil, nil, err
	}
	far = c.(*net.TCPConn)
	a, err := l.Accept()
	if err != nil {
		_ = far.Close() // nothing was sent
		return nil, nil, err
	}
	near = a.(*net.TCPConn)
	if near.RemoteAddr().String() != far.LocalAddr().String() {
		abortAll(near, far)
		return nil, nil, errors.New("another process connected to the test's port")
	}
	return near, far, nil
}

// abortAll closes connections with a reset.
func abortAll(conns ...*net.TCPConn) {
	for _, c := range conns {
		_ = c.SetLinger(0)
		_ = c.Close()
	}
}
