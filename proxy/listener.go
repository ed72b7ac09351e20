// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
)

// kind says how a listener finds the service and the session of a connection.
type kind uint8

const (
	dedicated kind = iota // TLS; one service
	shared                // TLS; the server name selects the service
	plain                 // no TLS; one service; the source address selects the session
)

// binding says what a listener serves. It is immutable; Update replaces it.
type binding struct {
	kind    kind
	service *service         // nil for shared
	drill   *session.Session // nil except in ServeDrill
}

// listener accepts plain TCP on one address.
type listener struct {
	*net.TCPListener
	bind  atomic.Pointer[binding]
	fault atomic.Pointer[error] // the present error of accept, or nil
	once  sync.Once
	done  chan struct{}
}

// listen returns the listener from Config.Listeners, or a new one.
func (p *Proxy) listen(addr string) (*listener, error) {
	if l := p.cfg.Listeners[addr]; l != nil {
		delete(p.cfg.Listeners, addr)
		return &listener{TCPListener: l, done: make(chan struct{})}, nil
	}
	return listen(addr)
}

// listen opens a listener without MPTCP. The gate does not see the payload of an MPTCP socket, because that has other sockets for its
// subflows. MPTCP clients then use plain TCP (RFC 8684, section 3.7). The Gate sets the keepalive.
func listen(addr string) (*listener, error) {
	lc := net.ListenConfig{KeepAlive: -1}
	lc.SetMultipathTCP(false)
	l, err := lc.Listen(context.Background(), familyOf(addr), addr)
	if err != nil {
		return nil, fmt.Errorf("listen: %w", err)
	}
	return &listener{TCPListener: l.(*net.TCPListener), done: make(chan struct{})}, nil
}

// familyOf returns the network for a listener. With "tcp", 0.0.0.0 would also stand for IPv6 addresses.
func familyOf(addr string) string {
	if a, err := netip.ParseAddrPort(addr); err == nil && a.Addr().Is4() {
		return "tcp4"
	}
	return "tcp"
}

var errNotTCP = errors.New("the socket is not plain TCP (MPTCP?)")

// requireTCP returns errNotTCP if the socket's protocol is not TCP proper.
func requireTCP(c syscall.Conn) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	var proto int
	var serr error
	err = raw.Control(func(fd uintptr) {
		proto, serr = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_PROTOCOL)
	})
	if err := errors.Join(err, serr); err != nil {
		return fmt.Errorf("read SO_PROTOCOL: %w", err)
	}
	if proto != unix.IPPROTO_TCP {
		return errNotTCP
	}
	return nil
}

func (l *listener) close() {
	l.once.Do(func() {
		close(l.done)
		l.TCPListener.Close()
	})
}

// serve accepts connections until the listener is closed. It goes on after errors, because for example descriptors become free again.
func (l *listener) serve(log *slog.Logger, accepted func(*net.TCPConn, *binding)) {
	const first, most = 5 * time.Millisecond, time.Second
	delay := time.Duration(0)
	for {
		c, err := l.AcceptTCP()
		switch {
		case err == nil:
			if delay != 0 {
				delay = 0
				log.Info("accepting again", "address", l.Addr())
			}
			accepted(c, l.bind.Load())
		case errors.Is(err, net.ErrClosed):
			return
		case errors.Is(err, syscall.ECONNABORTED): // only this client is gone
		default:
			if delay == 0 {
				delay = first
				log.Error("accept", "address", l.Addr(), "error", err)
			}
			l.fault.Store(&err)
			select {
			case <-time.After(delay):
			case <-l.done:
				return
			}
			delay = min(2*delay, most)
			l.fault.Store(nil) // the next accept can block, which is no error
		}
	}
}
