// SPDX-License-Identifier: Apache-2.0

//go:build linux

package handover

import (
	"context"
	"maps"
	"net/http"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Target names one of the HTTP handlers of a process.
type Target uint8

// The handlers.
const (
	Gateway Target = iota
	Pages          // the agent's own paths on the hosts of web applications
	Metrics
	Control // for root
	targets
)

// How long a handover waits for requests that are under way. A kill can wait five seconds for a silent node. Strangers
// can use up the first time, so requests of root go on meanwhile.
const (
	networkPatience = 3 * time.Second
	rootPatience    = 6 * time.Second
	// shortPatience is for root's requests that only read, and for all if the commit has come late.
	shortPatience = time.Second
)

// Handler returns a handler that waits during a handover, and then asks the new process. Call it once for each target,
// before the process serves.
func (s *Switch) Handler(t Target, local http.Handler) http.Handler {
	s.handlers[t] = local
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !s.doorOf(t).serve(local, w, r, s.moved) && r.Context().Err() == nil {
			s.next.Load().forward(t, w, r)
		} else if s.leaving.Load() && r.Context().Err() != nil {
			panic(http.ErrAbortHandler) // without an answer, the server would say 200
		}
	})
}

func (s *Switch) doorOf(t Target) *door {
	if t == Control {
		return &s.doors[1]
	}
	return &s.doors[0]
}

// closeDoors holds back new requests, and waits some time for the others, but at most limit at each door.
func (s *Switch) closeDoors(limit time.Duration) {
	s.doorOf(Gateway).close(min(networkPatience, limit))
	root := s.doorOf(Control)
	root.close(shortPatience)
	root.forgetReaders()
	root.close(min(rootPatience, limit) - shortPatience)
}

func (s *Switch) openDoors() {
	for i := range s.doors {
		s.doors[i].open()
	}
}

// HoldRequests makes HTTP requests wait until release is called.
func (s *Switch) HoldRequests() (release func()) {
	s.closeDoors(0)
	return s.openDoors
}

// HoldsRequests reports whether new requests wait.
func (s *Switch) HoldsRequests() bool {
	first := s.doorOf(Gateway) // see closeDoors
	first.mu.Lock()
	defer first.mu.Unlock()
	return first.opened != nil
}

// door lets requests through, or holds them back. The zero value is open. It is safe for concurrent use.
type door struct {
	mu     sync.Mutex
	opened chan struct{} // closed when it opens again; nil while it is open
	empty  chan struct{} // closed when the last request is done; nil if nobody waits for that
	inside map[*visit]bool
}

// visit is a request that has passed a door. Its fields are guarded by the door.
type visit struct {
	http.ResponseWriter
	door   *door
	cancel context.CancelFunc
	get    bool // its method is GET

	answering bool // it has begun its response
	streams   bool // it has flushed, so it may go on for ever
	ended     bool // the door has ended its stream
	cutOff    bool // it must not begin a response
}

// serve serves a request when the door is open. It returns false if instead is closed before, or the request is given up.
func (d *door) serve(h http.Handler, w http.ResponseWriter, r *http.Request, instead <-chan struct{}) bool {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	v := &visit{ResponseWriter: w, door: d, cancel: cancel, get: r.Method == http.MethodGet}
	for opened := d.enter(v); opened != nil; opened = d.enter(v) {
		select {
		case <-opened:
		case <-instead:
			return false
		case <-ctx.Done():
			return false
		}
	}
	defer d.leave(v)
	h.ServeHTTP(v, r.WithContext(ctx))
	if ended := v.answer(false); ended {
		w.Header().Set(http.TrailerPrefix+api.TrailerAskAgain, "1")
	}
	return true
}

// enter lets a request in, or returns a channel to wait for.
func (d *door) enter(v *visit) (opened <-chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.opened != nil {
		return d.opened
	}
	if d.inside == nil {
		d.inside = map[*visit]bool{}
	}
	d.inside[v] = true
	return nil
}

func (d *door) leave(v *visit) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if delete(d.inside, v); len(d.inside) == 0 && d.empty != nil {
		close(d.empty)
		d.empty = nil
	}
}

// close holds back new requests, ends streams, and waits for the other requests for some time.
func (d *door) close(patience time.Duration) {
	d.mu.Lock()
	if d.opened == nil {
		d.opened = make(chan struct{})
	}
	for v := range d.inside {
		v.endStreamLocked()
	}
	empty := make(chan struct{})
	if d.empty = empty; len(d.inside) == 0 {
		d.empty = nil
		close(empty)
	}
	d.mu.Unlock()
	select {
	case <-empty:
	case <-time.After(patience):
	}
}

// forgetReaders lets the requests with GET go on unwatched. It is for a door behind which they change nothing.
func (d *door) forgetReaders() {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.inside, func(v *visit, _ bool) bool { return v.get })
}

func (d *door) open() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.opened != nil {
		close(d.opened)
		d.opened = nil
	}
}

// cutOff keeps the requests that are still inside from answering. What they do from now on may get lost, so nobody
// must be told that it was done.
func (d *door) cutOff() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for v := range d.inside {
		if v.cutOff = !v.answering; v.cutOff {
			v.cancel()
		}
	}
}

func (v *visit) endStreamLocked() {
	if v.streams && v.door.opened != nil {
		v.ended = true
		v.cancel()
	}
}

// answer is called before anything is sent. It reports whether the door has ended the request's stream.
func (v *visit) answer(flush bool) (ended bool) {
	v.door.mu.Lock()
	defer v.door.mu.Unlock()
	if v.cutOff {
		panic(http.ErrAbortHandler)
	}
	v.answering, v.streams = true, v.streams || flush
	v.endStreamLocked()
	return v.ended
}

func (v *visit) WriteHeader(status int) {
	v.answer(false)
	v.ResponseWriter.WriteHeader(status)
}

func (v *visit) Write(p []byte) (int, error) {
	v.answer(false)
	return v.ResponseWriter.Write(p)
}

// FlushError and Unwrap are for http.ResponseController.
func (v *visit) FlushError() error {
	v.answer(true)
	return http.NewResponseController(v.ResponseWriter).Flush()
}

func (v *visit) Unwrap() http.ResponseWriter { return v.ResponseWriter }
