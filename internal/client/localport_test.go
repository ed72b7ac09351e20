// SPDX-License-Identifier: Apache-2.0

package client

import (
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// slowlyClosing is a listener whose first Close takes a while. As with a real one, further calls return at once.
type slowlyClosing struct {
	net.Listener
	closing atomic.Bool
	began   chan struct{}
	closed  atomic.Bool
}

func (*slowlyClosing) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv6loopback} }

func (l *slowlyClosing) Close() error {
	if l.closing.Swap(true) {
		return net.ErrClosed
	}

	close(l.began)
	time.Sleep(50 * time.Millisecond)
	l.closed.Store(true)
	return nil
}

// When two services swap their ports, each is opened again right after its close.
func TestPortIsFreeWhenCloseReturns(t *testing.T) {
	listener := &slowlyClosing{began: make(chan struct{})}
	port := newLocalPort(portConfig{}, api.Service{}, nil, []net.Listener{listener})

	go port.close() // as accept does when the port's other listener is closed
	<-listener.began
	port.close()

	if !listener.closed.Load() {
		t.Error("the port is still taken")
	}
}
