// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy/protocol/heartbeat"
)

// use says how a request counts for the idle timeouts.
type use struct {
	ignored bool // neither the request nor its response is activity
	feed    bool // it opens an event stream, which browsers repeat by themselves
	watched bool // a page with the script has made it, so only a large upload or a long download counts for the session
}

type useKey struct{}

// withUse notes the use of a request while it still has our cookies.
func (s *Server) withUse(r *http.Request, app *Application) *http.Request {
	if u := s.useOf(r, app); u != (use{}) {
		return r.WithContext(context.WithValue(r.Context(), useKey{}, u))
	}

	if app.WarningBar && app.trusts(r) && r.Header.Get("Sec-Fetch-Mode") != "navigate" {
		s.warnOnce(app, byOrigin, "origin", r.Header.Get("Origin"))
	}
	return r
}

func (s *Server) useOf(r *http.Request, app *Application) use {
	return use{
		ignored: slices.ContainsFunc(app.IdleIgnore, func(path string) bool {
			return r.URL.Path == path || strings.HasSuffix(path, "/") && strings.HasPrefix(r.URL.Path, path)
		}),
		feed: r.Method == http.MethodGet && r.Header.Get("Accept") == "text/event-stream" ||
			app.Kubernetes != nil && isWatch(r),
		watched: s.isWatched(r, app) && r.Header.Get("Sec-Fetch-User") != "?1",
	}
}

// meter notes the activity of one request.
type meter struct {
	activity *session.Activity // nil only if nothing counts
	client   bool              // the request counts, and so does what answers it
	upstream bool              // all that the application sends counts
	uploads  *transfer         // of the browser's connection; nil unless only transfers count for the session
}

// meter returns the meter for a request that has an upstream connection.
func (c *conn) meter(r *http.Request) *meter {
	a, keepAlives := c.gateway.Activity()
	u, _ := r.Context().Value(useKey{}).(use)
	if keepAlives {
		u = use{}
	}
	if a == nil || u.ignored {
		return &meter{activity: a}
	}

	m := &meter{activity: a, client: !u.feed, upstream: a.Both}
	if u.watched {
		m.uploads = &c.uploads
	}
	return m
}

func (m *meter) note(counts bool) {
	switch {
	case !counts:
	case m.uploads != nil:
		m.activity.NoteTraffic()
	default:
		m.activity.NoteUse()
	}
}

// noteReceived is note for data from the application. Such data that does not count is no part of a transfer either.
func (m *meter) noteReceived(counts bool) {
	m.note(counts)
	if !counts && m.activity != nil {
		m.activity.NoteFeed()
	}
}

// await notes a request, and the wait until done is called.
func (m *meter) await() (done func(answered bool)) {
	if !m.client {
		return func(bool) {}
	}
	addWaiting := m.activity.AddWaiting
	if m.uploads != nil {
		addWaiting = m.activity.AddWaitingTraffic
	}

	m.note(true)
	addWaiting(1)
	return func(answered bool) {
		m.note(answered)
		addWaiting(-1)
	}
}

// upload notes a part of a body that is sent while it arrives. Short bodies never get here, so the queries of a
// dashboard do not add up to a transfer.
func (m *meter) upload(n int) {
	m.note(m.client && n > 0)
	if m.uploads != nil && n > 0 && m.uploads.add(n) {
		m.activity.NoteUse()
	}
}

// A response of unknown length can be a download or an endless feed. It counts above this rate, in bytes a second.
const downloadRate = 4 << 10

// download returns the function that notes each part of a response's body.
func (m *meter) download(r *http.Response) func(n int) {
	kind := strings.ToLower(r.Header.Get("Content-Type"))
	feed := strings.HasPrefix(kind, "text/event-stream") || strings.HasPrefix(kind, "multipart/x-mixed-replace")
	file := r.ContentLength >= 0 || strings.HasPrefix(strings.ToLower(r.Header.Get("Content-Disposition")), "attachment")
	if m.uploads != nil && file && !feed {
		return m.downloadByScript()
	}
	if m.upstream || !m.client || feed || file {
		counts := m.upstream || m.client && !feed
		return func(int) { m.noteReceived(counts) }
	}

	began := time.Now()
	transfer := heartbeat.Transfer{Rate: downloadRate}
	transfer.Restart(0)
	return func(n int) { m.note(transfer.Add(time.Since(began), n)) }
}

// downloadByScript is download for a file that a watched page has asked for. The answer to a poll can be as large as
// a file, but it does not flow for as long.
func (m *meter) downloadByScript() func(n int) {
	began := time.Now()
	var file transfer
	return func(n int) {
		m.note(true)
		if file.add(n) && time.Since(began) >= session.BulkPeriod {
			m.activity.NoteUse()
		}
	}
}

// transfer tells the transfer of a file from the other traffic of a watched page. The zero value is ready. It is safe
// for concurrent use.
type transfer struct {
	mu      sync.Mutex
	began   time.Time
	counter session.BulkCounter
}

// add notes n bytes, and reports whether they are part of a transfer.
func (t *transfer) add(n int) bool {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.began.IsZero() {
		t.began = time.Now()
	}
	return t.counter.Add(time.Since(t.began), uint64(n))
}

// websocket is the application's side of a websocket. Its messages are activity, and its pings and pongs are not.
type websocket struct {
	io.ReadWriteCloser
	meter          *meter
	sent, received frames
}

func newWebsocket(socket io.ReadWriteCloser, m *meter) *websocket {
	return &websocket{ReadWriteCloser: socket, meter: m, sent: frames{header: true}, received: frames{header: true}}
}

func (w *websocket) Read(p []byte) (int, error) {
	n, err := w.ReadWriteCloser.Read(p)
	w.meter.noteReceived(w.meter.upstream && w.received.follow(p[:n]))
	return n, err
}

func (w *websocket) Write(p []byte) (int, error) {
	w.meter.note(w.meter.client && w.sent.follow(p))
	return w.ReadWriteCloser.Write(p)
}
