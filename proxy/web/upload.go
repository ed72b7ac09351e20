// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// An application can answer while the body of the request still arrives. The body then goes on to the application:
// after a success to its end, and otherwise until the response is complete. With HTTP/1.1, the response is the last one
// of its connection, because the connection may be left in the middle of the body.

// Limits on an upload whose response is complete.
const (
	lingerTimeout    = 5 * time.Second // for discarding its rest
	clientPause      = 5 * time.Second // for the client's next bytes, after a success
	applicationPause = time.Minute     // for a write; the kernel reports progress in steps of a megabyte
	pauseCheck       = time.Second
)

// upload is the body of a request that is sent while it arrives.
type upload struct {
	body io.Reader // the server's; that of the reverse proxy ends with the response
	conn *conn

	socket  *trimmingConn // nil unless the body is sent while it arrives
	meter   *meter
	left    atomic.Int64    // bytes to read; negative in chunks
	status  int             // of the response
	sending context.Context // done when all is written, or nothing more will be
	sent    func()          // ends sending
	detach  func() bool     // keeps the end of the request's context from closing the socket

	reading   atomic.Bool // a read waits for the client
	moved     atomic.Bool // a read has begun or returned since sendRest has last looked
	complete  atomic.Bool // the whole body was read
	failed    atomic.Bool // the body has ended too early, or is malformed
	lastWrite atomic.Bool // the next write has the final chunk
	ended     atomic.Bool // the handler has returned, or policy has ended the request
}

// sendOver makes the upload the owner of a new upstream connection, which net/http would close after the response.
func (u *upload) sendOver(r *http.Request, socket *trimmingConn, m *meter) {
	u.socket, u.meter = socket, m
	u.left.Store(r.ContentLength)
	u.sending, u.sent = context.WithCancel(context.Background())
	u.detach = context.AfterFunc(r.Context(), u.closeSocket)
	socket.upload.Store(u)
}

func (u *upload) closeSocket() { _ = u.socket.Conn.Close() } // it may be closed already

func (u *upload) Read(p []byte) (int, error) {
	if u.ended.Load() {
		return 0, errAnswered
	}
	u.noteReading(true)
	n, err := u.body.Read(p)
	u.noteReading(false)
	if u.ended.Load() {
		return 0, errAnswered
	}
	u.meter.note(n > 0 && u.meter.client)
	left := u.left.Add(-int64(n))
	if err == io.EOF || left == 0 {
		u.complete.Store(true)
		u.conn.uploading.Store(false)
	} else if err != nil {
		u.failed.Store(true)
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
	if err != nil || u.lastWrite.Load() {
		u.sent()
	}
}

// noteResponse keeps a success from looking complete before the upload is. Clients such as curl would stop sending.
func (u *upload) noteResponse(r *http.Response) {
	u.status = r.StatusCode
	if u.accepted() && !u.complete.Load() || u.interrupted() {
		r.Header.Del("Content-Length")
	}
}

// accepted reports whether the application has answered with a success, and has not got the whole body yet.
func (u *upload) accepted() bool {
	return u.socket != nil && u.status/100 == 2 && u.sending.Err() == nil
}

// interrupted reports whether the answer is a success, although the body has failed or policy has ended the request.
func (u *upload) interrupted() bool {
	return u.socket != nil && u.status/100 == 2 && (u.failed.Load() || u.ended.Load())
}

// finish follows a complete response. A success must not look complete if its upload is not.
func (u *upload) finish(w http.ResponseWriter) {
	stalled := u.accepted() && (!u.detach() || !u.sendRest(w)) // without detach, the socket is being closed
	if stalled || u.interrupted() {
		u.conn.cutShort.Store(true)
		panic(http.ErrAbortHandler)
	}
}

// sendRest waits while an application that has accepted the upload takes its rest, and returns false if it gives up.
// The client may close after its last byte, so the request's context no longer counts.
func (u *upload) sendRest(w http.ResponseWriter) bool {
	if u.status != http.StatusNoContent { // its header alone would complete it
		_ = http.NewResponseController(w).Flush() // the next read notices a client that has gone
	}
	var drain sync.WaitGroup // unread bytes would make the close a reset, which drops what is not sent yet
	defer drain.Wait()
	defer u.closeSocket()
	drain.Go(func() { _, _ = io.Copy(io.Discard, u.socket) })
	for pause := time.Duration(0); !u.ended.Load(); {
		select {
		case <-u.sending.Done():
			return true
		case <-time.After(pauseCheck):
			pause += pauseCheck
		}
		waitsForClient := u.reading.Load()
		if u.moved.Swap(false) {
			pause = 0
		}
		if waitsForClient && pause >= clientPause || pause >= applicationPause {
			break
		}
	}
	return false
}

// closeIfUploading makes a response the last one if the body of its request is incomplete.
func (c *conn) closeIfUploading(r *http.Response) {
	if c.uploading.Load() {
		r.Header.Set("Connection", "close")
	}
}

var errAnswered = errors.New("the request has been answered")

// end makes the server close the connection if the body is incomplete after the response. The server would wait for a
// small rest without any limit, and it removes deadlines. So all its reads fail from now on.
func (u *upload) end() {
	u.ended.Store(true)
	u.conn.answered.Store(u.conn.uploading.Load())
	if u.socket != nil {
		u.closeSocket()
	}
}

// linger discards the rest of an upload before the connection is closed (RFC 9112, section 9.6). Otherwise the client
// would get a reset, and might never read the response. If the application still wanted that rest, the reset is right.
func (c *conn) linger() {
	if !c.uploading.Load() || c.cutShort.Load() {
		return
	}
	if c.CloseWrite() == nil && c.SetReadDeadline(time.Now().Add(lingerTimeout)) == nil {
		_, _ = io.Copy(io.Discard, c.Conn) // the connection is closed in any case
	}
}
