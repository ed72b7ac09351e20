// SPDX-License-Identifier: Apache-2.0

package client

import (
	"errors"
	"net"
	"sync"

	"github.com/curfew-proxy/curfew/internal/tunnel/dialer"
)

// errDrained means that a listener has returned all connections that were made before its end.
var errDrained = errors.New("the port is closed")

// drainingListener is a port that loses no connection at its end. A program can send and exit before its connection is
// accepted. So the listener connects to itself, and accepts until that connection, the marker, comes out of the queue.
type drainingListener struct {
	net.Listener
	ended  <-chan struct{}
	marker func() (net.Conn, error) // connects at the first call
}

func newDrainingListener(l net.Listener, ended <-chan struct{}) *drainingListener {
	return &drainingListener{l, ended, sync.OnceValues(func() (net.Conn, error) {
		return net.DialTimeout("tcp", l.Addr().String(), dialer.Timeout)
	})}
}

// drain makes Accept return errDrained after the connections that wait. The channel ended must be closed.
func (l *drainingListener) drain() {
	if marker, err := l.marker(); err == nil {
		_ = marker.Close() // it stays in the queue
	} else {
		_ = l.Close() // Accept fails
	}
}

func (l *drainingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil || !isClosed(l.ended) {
		return c, err
	}
	if marker, err := l.marker(); err == nil && marker.LocalAddr().String() == c.RemoteAddr().String() {
		_ = c.Close() // it has no data
		_ = l.Close()
		return nil, errDrained
	}
	return c, nil
}
