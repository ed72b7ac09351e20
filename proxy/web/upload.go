// SPDX-License-Identifier: Apache-2.0

package web

import (
	"errors"
	"io"
	"net/http"
	"time"
)

// An application can answer while the body of the request still arrives. The body then goes on to the application,
// until the response is complete. With HTTP/1.1, the response is the last one of its connection, because the
// connection may be left in the middle of the body.

// lingerTimeout is how long a client can go on sending a body after the response is complete.
const lingerTimeout = 5 * time.Second

// upload is the body of a request that is sent while it arrives.
type upload struct {
	io.ReadCloser
	conn  *conn
	meter *meter
}

func (c *conn) newUpload(body io.ReadCloser, m *meter) *upload {
	c.uploading.Store(!c.http2())
	return &upload{body, c, m}
}

func (u *upload) Read(p []byte) (int, error) {
	n, err := u.ReadCloser.Read(p)
	u.meter.note(n > 0 && u.meter.client)
	if err == io.EOF {
		u.conn.uploading.Store(false)
	}
	return n, err
}

// closeIfUploading makes a response the last one if the body of its request is incomplete.
func (c *conn) closeIfUploading(r *http.Response) {
	if c.uploading.Load() {
		r.Header.Set("Connection", "close")
	}
}

var errAnswered = errors.New("the request has been answered")

// endUpload makes the server close the connection if the body is incomplete after the response. The server would wait
// for a small rest without any limit, and it removes deadlines. So all its reads fail from now on.
func (c *conn) endUpload() { c.answered.Store(c.uploading.Load()) }

// linger discards the rest of an upload before the connection is closed (RFC 9112, section 9.6). Otherwise the client
// would get a reset, and might never read the response.
func (c *conn) linger() {
	if c.uploading.Load() && c.CloseWrite() == nil && c.SetReadDeadline(time.Now().Add(lingerTimeout)) == nil {
		_, _ = io.Copy(io.Discard, c.Conn) // the connection is closed in any case
	}
}
