// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"sync/atomic"
	"time"
)

// An application can answer while the body of the request still arrives. The body then goes on to the application:
// after a success until the application closes its connection, and otherwise until the response is complete. With
// HTTP/1.1, the response is the last one of its connection, because the connection may be left in the middle of the body.

// lingerTimeout is how long a refused upload can go on after its response, and how long an accepted one can pause.
const lingerTimeout = 5 * time.Second

// upload is the body of a request that is sent while it arrives.
type upload struct {
	body io.Reader // the server's; that of the reverse proxy ends with the response
	conn *conn

	meter    *meter
	socket   *trimmingConn // nil unless the body is sent while it arrives
	accepted bool          // the response has a status of success

	moved atomic.Bool // bytes were read since finish has last looked
	ended atomic.Bool // the handler has returned
}

// sendOver makes the upload the owner of a new upstream connection, which net/http would close after the response.
func (u *upload) sendOver(ctx context.Context, socket *trimmingConn, m *meter) {
	u.socket, u.meter = socket, m
	socket.uploading.Store(true)
	context.AfterFunc(ctx, func() { _ = socket.Conn.Close() }) // it may be closed already
}

func (u *upload) Read(p []byte) (int, error) {
	if u.ended.Load() {
		return 0, errAnswered
	}
	n, err := u.body.Read(p)
	u.moved.Store(true)
	u.meter.note(n > 0 && u.meter.client)
	if err == io.EOF {
		u.conn.uploading.Store(false)
	}
	return n, err
}

// Close is called by net/http when it has written the body, or has given up.
func (u *upload) Close() error {
	u.socket.uploading.Store(false)
	return nil
}

// finish waits while an application that has accepted the upload takes its rest. The response must be complete.
func (u *upload) finish(w http.ResponseWriter) {
	if !u.accepted || !u.socket.uploading.Load() || http.NewResponseController(w).Flush() != nil {
		return
	}
	u.moved.Store(true)
	for u.moved.Swap(false) && u.socket.uploading.Load() {
		_ = u.socket.SetReadDeadline(time.Now().Add(lingerTimeout)) // fails on a closed connection only
		if _, err := io.Copy(io.Discard, u.socket); !errors.Is(err, os.ErrDeadlineExceeded) {
			return // the request has told the application to close when it is done
		}
	}
	u.conn.stalled.Store(u.conn.uploading.Load())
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
		_ = u.socket.Conn.Close() // it may be closed already
	}
}

// linger discards the rest of an upload before the connection is closed (RFC 9112, section 9.6). Otherwise the client
// would get a reset, and might never read the response. If the application still wanted that rest, the reset is right.
func (c *conn) linger() {
	if !c.uploading.Load() || c.stalled.Load() {
		return
	}
	if c.CloseWrite() == nil && c.SetReadDeadline(time.Now().Add(lingerTimeout)) == nil {
		_, _ = io.Copy(io.Discard, c.Conn) // the connection is closed in any case
	}
}
