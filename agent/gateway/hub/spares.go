// SPDX-License-Identifier: Apache-2.0

package hub

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// Limits of spares. Each name may have dialout.Spares of them, whatever the others have.
const (
	maxSparesOfName = 256
	maxSpares       = maxNames * dialout.Spares
)

var (
	errAway    = errors.New("unreachable")
	errRetired = errors.New("another process has the connectors")
)

// Spare is a connection of a connector that waits for a request.
type Spare struct {
	net.Conn
	Instance string // see InstanceOf
}

// spare is a Spare with a reader that notices its end.
type spare struct {
	net.Conn
	process
	expires time.Time  // with the connector's certificate
	news    int64      // Hub.news before its Welcome
	read    chan error // gets the result of that reader
	origin  dialout.Origin
	tracks  *bool // see dialout.Hello.Tracks

	lost   chan struct{} // closed if it ends while it waits
	probes probes        // Hub.mu guards it

	outbox  outbox
	readers *Watcher
}

// Close also ends the spare's reader.
func (s *spare) Close() error {
	defer s.readers.Wake(s.Conn)
	return s.Conn.Close()
}

// waiter is a dial that needs a spare.
type waiter struct {
	wants func(instance string) bool
	got   chan *spare // has room for one

	urgent      bool      // it passes the other waiters
	mayCallBack bool      // it can do without a spare
	callback    *callback // set by enqueue in place of a spare
}

// checkRoom returns the number of names, and an error if a connector may bring no further spare.
func (h *Hub) checkRoom(c dialout.Claims) (names int, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.hosts), h.checkRoomLocked(c)
}

func (h *Hub) checkRoomLocked(c dialout.Claims) error {
	switch host := h.hosts[c.Name]; {
	case host == nil, host.Holder != c.Holder, h.removalsOfLocked(c) != nil:
		return errRemoved
	case len(host.spares) >= maxSparesOfName, len(host.spares) >= dialout.Spares && h.spares >= maxSpares:
		return errors.New("the node already has enough connections from " + c.Name)
	}
	return nil
}

// keep takes over a spare.
func (h *Hub) keep(c dialout.Claims, s *spare, source netip.AddrPort) {
	s.read = make(chan error, 1)
	s.lost = make(chan struct{})
	s.readers = &h.readers
	h.mu.Lock()
	isOutdated := h.isRetired() || s.news != h.news.Load()
	if isOutdated || h.checkRoomLocked(c) != nil || slices.ContainsFunc(h.hosts[c.Name].spares, s.isRival) {
		h.mu.Unlock()
		s.Close()
		return
	}
	host := h.hosts[c.Name]
	returned := !host.AwaySince.IsZero()
	if returned {
		host.AwaySince = time.Time{}
		h.changedLocked()
	}
	h.watch(host, s)
	host.spares = append(host.spares, s)
	host.noteFirstExpiry()
	h.spares++
	h.serveWaiterLocked(host, s)
	h.mu.Unlock()

	wait.Wake(h.spared)
	if returned {
		h.cfg.Log.Info("connector connected", "connector", c.Name, "source", source)
	}
}

// serveWaiterLocked gives a spare to the first dial that waits for it, if there is one.
func (h *Hub) serveWaiterLocked(host *host, s *spare) {
	i := slices.IndexFunc(host.waiting, func(w *waiter) bool { return w.wants(s.instance) })
	if i >= 0 {
		h.giveLocked(host, s, host.waiting[i])
		host.waiting = slices.Delete(host.waiting, i, i+1)
	}
}

func (h *Hub) giveLocked(host *host, s *spare, w *waiter) {
	w.got <- h.takeAllLocked(host, func(other *spare) bool { return other == s })[0]
	host.expected = time.Now().Add(afterUse)
}

// watch drops a spare when the connector closes it, or sends anything but the answer to a probe. Bytes that come
// together with an answer are noticed only when a dial claims the spare.
func (h *Hub) watch(host *host, s *spare) {
	h.readers.Go(s.Conn, func() { h.readAnswer(host, s) })
}

func (h *Hub) readAnswer(host *host, s *spare) {
	_, err := s.Read(make([]byte, 1))
	if err == nil && h.noteAnswer(host, s) {
		return
	}

	if !errors.Is(err, os.ErrDeadlineExceeded) { // that comes from claim
		close(s.lost)
	}
	s.read <- err
	h.drop(host, func(other *spare) bool { return other == s })
}

// drop closes some spares that still wait.
func (h *Hub) drop(host *host, which func(*spare) bool) {
	h.mu.Lock()
	lost := h.takeAllLocked(host, which)
	if len(lost) > 0 {
		host.expected = time.Now().Add(afterLoss)
	}
	h.mu.Unlock()
	closeAll(lost)
}

// claim ends the watch of a spare that was taken. It closes a broken one, and returns false.
func (s *spare) claim() bool {
	s.closeOutbox()
	_ = s.SetReadDeadline(time.Unix(1, 0)) // after an error the read fails, too
	s.readers.Wake(s.Conn)
	if errors.Is(<-s.read, os.ErrDeadlineExceeded) && s.SetReadDeadline(time.Time{}) == nil {
		return true
	}
	s.Close()
	return false
}

func (h *Hub) takeAllLocked(host *host, which func(*spare) bool) (taken []*spare) {
	host.spares = slices.DeleteFunc(host.spares, func(s *spare) bool {
		take := which(s)
		if take {
			taken = append(taken, s)
		}
		return take
	})
	h.spares -= len(taken)
	return taken
}

// take returns a spare of a wanted instance. It waits while the connector is expected. With w.mayCallBack, it can also
// return a callback, and then a Spare without a connection.
func (h *Hub) take(ctx context.Context, name string, w waiter) (Spare, *callback, error) {
	w.got = make(chan *spare, 1)
	for {
		host := h.enqueue(name, &w)
		if host == nil {
			return Spare{}, nil, errAway
		}
		if w.callback != nil {
			return Spare{Instance: w.callback.via.instance}, w.callback, nil
		}

		s, err := h.await(ctx, host, &w)
		if err != nil {
			return Spare{}, nil, err
		}
		if s.claim() {
			return Spare{s.Conn, s.instance}, nil, nil
		}
	}
}

// enqueue serves a waiter at once if it can. It chooses a random instance, and its newest spare: older ones can be from
// before a reboot.
func (h *Hub) enqueue(name string, w *waiter) *host {
	h.mu.Lock()
	defer h.mu.Unlock()

	host := h.hosts[name]
	if host == nil {
		return nil
	}

	usable := map[string][]*spare{} // by instance
	for _, s := range host.spares {
		if !s.probes.isOpen() && w.wants(s.instance) {
			usable[s.instance] = append(usable[s.instance], s)
		}
	}

	switch {
	case len(usable) > 0:
		own := slices.Collect(maps.Values(usable))[rand.IntN(len(usable))]
		newest := own[len(own)-1]
		if len(own) == 1 && w.mayCallBack {
			w.callback = host.newCallback(newest)
		}
		if w.callback == nil {
			h.giveLocked(host, newest, w)
		}
	case w.urgent:
		host.waiting = slices.Insert(host.waiting, 0, w)
	default:
		host.waiting = append(host.waiting, w)
	}
	return host
}

func (h *Hub) await(ctx context.Context, host *host, w *waiter) (*spare, error) {
	for {
		h.mu.Lock()
		left := time.Until(host.expected)
		over := left <= 0 || ctx.Err() != nil || h.isRetired()
		if over {
			host.waiting = slices.DeleteFunc(host.waiting, func(other *waiter) bool { return other == w })
		}
		h.mu.Unlock()
		switch {
		case len(w.got) > 0:
			return <-w.got, nil
		case over && h.isRetired():
			return nil, errRetired
		case over:
			return nil, errAway
		}
		select {
		case s := <-w.got:
			return s, nil
		case <-time.After(left):
		case <-ctx.Done():
		case <-h.retired:
		}
	}
}

// hasSpare reports whether the connectors with a name have a wanted spare now.
func (h *Hub) hasSpare(name string, wants func(*spare) bool) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	host := h.hosts[name]
	return host != nil && slices.ContainsFunc(host.spares, wants)
}

// Ready reports whether a dial to a connector would not wait.
func (h *Hub) Ready(name string) bool { return h.hasSpare(name, func(*spare) bool { return true }) }

// takeOutdated takes the newest spare of each connector that has not heard the news.
func (h *Hub) takeOutdated(news int64) (taken []*spare) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, host := range h.hosts {
		newest := map[string]*spare{}
		for _, s := range host.spares {
			newest[s.instance] = s
		}
		taken = append(taken, h.takeAllLocked(host, func(s *spare) bool {
			return newest[s.instance] == s && s.news < news
		})...)
	}
	return taken
}

// redial gives up spares, and asks their connectors for new ones.
func redial(list []*spare) {
	until := time.Now().Add(time.Second) // for all together: the message fits into a healthy socket
	for _, s := range list {
		if s.SetWriteDeadline(until) == nil {
			_ = dialout.Send(s, dialout.Request{Action: dialout.ActionRedial}) // after an error, the connector redials at once
		}
	}
	closeAll(list)
}

func closeAll(list []*spare) {
	for _, s := range list {
		s.Close()
	}
}
