// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"runtime"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

// forEachPort runs a test with the ports of curfew up and curfew connect. Stop returns what the user is told.
func forEachPort(t *testing.T, test func(t *testing.T, a *fakeAgent, addr string, stop func() error)) {
	t.Run("down", func(t *testing.T) {
		a, _ := newFakeAgent(t, "127.0.0.1:0")
		u := startUpFor(t, signedIn(t, a), true)
		test(t, a, u.Services["db"], func() error {
			err := StopUp(t.Context(), u.home)
			if failed := <-u.result; failed != nil {
				t.Errorf("systemd would start it again: %v", failed)
			}
			return err
		})
	})
	t.Run("connect", func(t *testing.T) {
		a, _ := newFakeAgent(t, "127.0.0.1:0")
		tunnel, _ := openTunnel(t, a)
		tunnel.AllowOtherUsers = true // the kernel can forget the user of a closed socket
		addr, result, stop := serveTunnel(t, tunnel)
		test(t, a, addr, func() error {
			stop()
			return <-result
		})
	})
}

func (a *fakeAgent) setService(serve func(*tls.Conn)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.serve = serve
}

// countMessages returns a channel with a value for each "hello" that has arrived.
func countMessages(a *fakeAgent, most int) <-chan struct{} {
	arrived := make(chan struct{}, most)
	a.setService(func(c *tls.Conn) {
		if got, err := io.ReadAll(c); string(got) == "hello" && err == nil {
			arrived <- struct{}{}
		}
	})
	return arrived
}

func sendAndClose(t *testing.T, addr string, data []byte) {
	t.Helper()
	c := dial(t, addr)
	if _, err := c.Write(data); errors.Join(err, c.Close()) != nil {
		t.Fatal(err)
	}
}

func TestStopDeliversWhatClosedProgramsHaveSent(t *testing.T) {
	forEachPort(t, func(t *testing.T, a *fakeAgent, addr string, stop func() error) {
		const programs = 30
		arrived := countMessages(a, programs)
		for range programs {
			sendAndClose(t, addr, []byte("hello"))
		}
		if err := stop(); err != nil || len(arrived) != programs {
			t.Errorf("%d of %d messages have arrived: %v", len(arrived), programs, err)
		}
	})
}

func TestStopServesTheAcceptQueue(t *testing.T) {
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	arrived := countMessages(a, 1)
	tunnel, _ := openTunnel(t, a)
	tunnel.AllowOtherUsers = true
	l, err := listenLocal(0)
	if err != nil {
		t.Fatal(err)
	}
	sendAndClose(t, l.Addr().String(), []byte("hello"))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := tunnel.Serve(ctx, l); err != nil || len(arrived) != 1 {
		t.Errorf("%d messages have arrived: %v", len(arrived), err)
	}
}

func setStopLimit(t *testing.T, limit time.Duration) {
	old := stopLimit
	t.Cleanup(func() { stopLimit = old })
	stopLimit = limit
}

func TestStopReportsWhatItCannotDeliver(t *testing.T) {
	setStopLimit(t, 100*time.Millisecond)
	forEachPort(t, func(t *testing.T, a *fakeAgent, addr string, stop func() error) {
		a.setService(func(*tls.Conn) { <-t.Context().Done() })
		sendAndClose(t, addr, make([]byte, 50_000))
		if err := stop(); !errors.Is(err, ErrUndelivered) {
			t.Errorf("a loss looks like a normal end: %v", err)
		}
	})
}

// The service reads nothing, so these connections would wait until the limit, and be reported.
func TestStopEndsHeldConnectionsAtOnce(t *testing.T) {
	if !kernelNamesOwner {
		t.Skip("this system does not tell whether a program holds its socket")
	}
	forEachPort(t, func(t *testing.T, a *fakeAgent, addr string, stop func() error) {
		a.setService(func(c *tls.Conn) {
			greet(c)
			<-t.Context().Done()
		})
		open, halfClosed := dial(t, addr), dial(t, addr)
		for _, c := range []*net.TCPConn{open, halfClosed} {
			_, _ = c.Read(make([]byte, 1))
			_, _ = c.Write(make([]byte, 50_000))
		}
		_ = halfClosed.CloseWrite()
		if err := stop(); err != nil {
			t.Error(err)
		}
		kit.Eventually(t, "the program sees an error", func() bool {
			_, err := open.Write([]byte("x"))
			return err != nil
		})
	})
}

func TestDownNoticesThatUpHasDiedDuringTheDelivery(t *testing.T) {
	home := t.TempDir()
	l, err := listenUp(home)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go answerUp(l, nil, func() error {
		runtime.Goexit() // closes the connection, as the end of the process does
		return nil
	})
	if err := StopUp(t.Context(), home); !errors.Is(err, ErrUndelivered) {
		t.Errorf("a loss looks like a normal end: %v", err)
	}
}
