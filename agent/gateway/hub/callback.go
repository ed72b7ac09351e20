// SPDX-License-Identifier: Apache-2.0

package hub

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"net"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

// delayEach times the number of open callbacks is how long a further request may wait for others. TCP sends only ten
// packets in the first round trip after a rest, so the requests of a burst must share them.
const (
	delayEach = time.Millisecond
	maxDelay  = 6 * time.Millisecond
)

var errSpareLost = errors.New("the spare connection was lost")

// callback is a dial that waits for a new connection of one connector.
type callback struct {
	id    string
	host  *host
	via   *spare        // carries the request
	got   chan net.Conn // has room for one
	delay time.Duration // see delayEach
}

// newCallback returns nil if the connector has too many. Hub.mu must be held.
func (h *host) newCallback(via *spare) *callback {
	if len(h.callbacks) >= dialout.MaxCallbacks {
		return nil
	}

	c := &callback{id: rand.Text(), host: h, via: via, got: make(chan net.Conn, 1)}
	c.delay = min(time.Duration(len(h.callbacks))*delayEach, maxDelay)
	h.callbacks = append(h.callbacks, c)
	return c
}

// callBack sends a request, and returns the connection on which its Answer comes.
func (h *Hub) callBack(ctx context.Context, c *callback, r dialout.Request) (net.Conn, error) {
	r.Action = dialout.ActionCallBack
	r.ID = c.id

	err := errSpareLost
	if c.via.send(r, c.delay) {
		select {
		case conn := <-c.got:
			return conn, nil
		case <-c.via.lost:
		case <-h.retired:
		case <-ctx.Done():
			err = ctx.Err()
		}
	}

	h.mu.Lock()
	c.host.callbacks = slices.DeleteFunc(c.host.callbacks, func(other *callback) bool { return other == c })
	h.mu.Unlock()

	if len(c.got) > 0 { // it has come meanwhile
		return <-c.got, nil
	}
	return nil, err
}

// acceptCallback is Accept for the connection that a callback has asked for.
func (h *Hub) acceptCallback(conn net.Conn, leaf *x509.Certificate, id string) (keep func(), err error) {
	claims, err := h.verify(leaf)
	if err != nil {
		return nil, err
	}
	if h.removalsOf(claims) != nil {
		return nil, errRemoved
	}

	return func() {
		if !h.deliver(claims.Name, id, InstanceOf(leaf), conn) {
			conn.Close()
		}
	}, nil
}

// deliver gives a connection to its callback. It returns false if the dial has given up.
func (h *Hub) deliver(name, id, instance string, conn net.Conn) bool {
	h.mu.Lock()
	defer h.mu.Unlock()

	host := h.hosts[name]
	if host == nil {
		return false
	}
	i := slices.IndexFunc(host.callbacks, func(c *callback) bool { return c.id == id && c.via.instance == instance })
	if i < 0 {
		return false
	}

	host.callbacks[i].got <- conn
	host.callbacks = slices.Delete(host.callbacks, i, i+1)
	return true
}
