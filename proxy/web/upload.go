// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// An application can answer while the body of the request still arrives. The body then goes on to the application:
// after a success to its end, and otherwise until the response is complete. With HTTP/1.1, the response is the last one
// of its connection, because the connection may be left in the middle of the body.

// Limits on an upload that has a response.
const (
	lingerTimeout    = 5 * time.Second        // for discarding its rest
	clientPause      = 5 * time.Second        // for the client's next bytes, after a success
	applicationPause = time.Minute            // for a write; the kernel reports progress in steps of a megabyte
	stopTimeout      = time.Second            // for a client to notice that its upload is not wanted
	flushDelay       = 200 * time.Millisecond // for the start of a response, which the client may wait for
	pauseCheck       = time.Second
)

// upload is the body of a request that is sent while it arrives.
type upload struct {
	body   io.Reader // the server's; that of the reverse proxy ends with the response
	conn   *conn
	client http.ResponseWriter
	served context.Context // the server's, if request differs: see outlastInterruption
	reader sync.Mutex      // held during reads of body

	mu      sync.Mutex
	waiting bool // the handler waits for the header of the response

	socket  *trimmingConn // nil unless the body is sent while it arrives
	meter   *meter
	consent *consent     // or nil
	unasked bool         // the application has answered in place of its consent, so it need not take the body
	left    atomic.Int64 // bytes to read; negative in chunks
	status  int          // of the response
	request context.Context
	sending context.Context // done when all is written, or nothing more will be
	sent    func()          // ends sending
	detach  func() bool     // keeps the end of the request's context from closing the socket

	reading   atomic.Bool // a read waits for the client
	moved     atomic.Bool // a read has begun or returned since sendRest has last looked
	complete  atomic.Bool // the whole body was read
	failed    atomic.Bool // the body has ended too early, or is malformed
	dropped   atomic.Bool // the application has closed in the middle of the body
	succeeded atomic.Bool // the response is a success
	refused   atomic.Bool // the response is not a success
	paused    atomic.Bool // a read was ended to let that response pass: see interruptPause
	lastWrite atomic.Bool // the next write has the final chunk
	ended     atomic.Bool // the handler has returned, or policy has ended the request
}

// sendOver makes the upload the owner of a new upstream connection, which net/http would close after the response.
func (u *upload) sendOver(r *http.Request, socket *trimmingConn, m *meter) {
	u.socket, u.meter = socket, m
	u.consent, u.waiting = askForConsent(r), true
	u.left.Store(r.ContentLength)
	u.sending, u.sent = context.WithCancel(context.Background())
	u.detach = context.AfterFunc(r.Context(), func() {
		u.awaitLastBytes()
		u.closeSocket()
	})
	u.request = r.Context()
	socket.upload.Store(u)
}

func (u *upload) closeSocket() { _ = u.socket.Conn.Close() } // it may be closed already

// awaitLastBytes lets an accepted body go on whose client has left. It may have sent all, and seen the status.
func (u *upload) awaitLastBytes() {
	if u.succeeded.Load() && !u.ended.Load() {
		wait.For(u.sending, lingerTimeout)
	}
}

// endWait takes the header of the response, or nil if none will come.
func (u *upload) endWait(r *http.Response) {
	u.mu.Lock()
	u.waiting = false
	u.mu.Unlock()
	if r == nil || r.StatusCode/100 != 2 {
		u.refused.Store(true)
		if u.consent != nil && !u.conn.http2() && !u.complete.Load() {
			u.interruptPause()
		}
		return
	}
	u.succeeded.Store(true)
	if u.consent.pending() {
		u.unasked = true
		u.consent.give()
	}
}

// applicationLeft notes the end of the application's stream. Without a response, net/http reports that only after its
// read of the body has returned, and the client may be waiting, too.
func (u *upload) applicationLeft() {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.waiting && !u.complete.Load() {
		limitReads(u.client)
	}
}

func limitReads(w http.ResponseWriter) {
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(stopTimeout)) // fails if the client has gone
}

func (u *upload) Read(p []byte) (int, error) {
	u.consent.await()
	if u.ended.Load() {
		return 0, errAnswered
	}
	u.noteReading(true)
	u.reader.Lock()
	n, err := u.body.Read(p)
	u.reader.Unlock()
	u.noteReading(false)
	if u.ended.Load() {
		return 0, errAnswered
	}
	u.meter.upload(n)
	left := u.left.Add(-int64(n))
	if err == io.EOF || left == 0 {
		u.complete.Store(true)
		u.conn.uploading.Store(false)
	} else if err != nil {
		u.failed.Store(true)
		if u.refused.Load() {
			<-u.socket.released // clients stop at a refusal, and net/http would drop the rest of that
		}
	}
	return n, err
}

func (u *upload) noteReading(reading bool) {
	u.moved.Store(true)
	u.reading.Store(reading)
}

// Close is called by net/http when it has given up, or has written all except the final chunk.
func (u *upload) Close() error {
	if u.left.Load() < 0 && u.complete.Load() {
		u.lastWrite.Store(true)
	} else {
		u.sent()
	}
	return nil
}

// wrote takes the result of each write to the socket.
func (u *upload) wrote(err error) {
	if err != nil && !u.lastWrite.Load() {
		u.dropped.Store(true)
	}
	if err != nil || u.lastWrite.Load() {
		u.sent()
	}
}
