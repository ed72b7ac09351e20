// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"cmp"
	"io"
	"net"
	"runtime"
	"sync"

	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
)

// maxReadAhead limits the bytes of one connection that a readAhead holds. It is more than a server's usual buffer.
const maxReadAhead = 4 << 20

// readAhead reads a socket, and can save its input before a write.
//
// A write to a program that has closed its socket causes a reset. Linux keeps the unread input then, and tells by EPIPE
// that it is complete. Windows drops it, and neither Windows nor macOS tells such a reset from one that cuts a stream.
// There, the input and its end must be read before the write.
type readAhead struct {
	conn net.Conn

	reading sync.Mutex // held during each read of conn; guards the fields below
	saved   bytes.Buffer
	end     error // follows saved
}

func (r *readAhead) Read(p []byte) (int, error) {
	r.reading.Lock()
	defer r.reading.Unlock()
	if r.saved.Len() > 0 {
		return r.saved.Read(p)
	}

	r.saved = bytes.Buffer{} // frees its memory
	if r.end != nil {
		return 0, r.end
	}
	return r.conn.Read(p)
}

// save reads the input that has arrived, and waits for no more. It returns the error with which the input ends, or nil
// if it has not seen the end.
func (r *readAhead) save() error {
	for !r.reading.TryLock() {
		if !tcpstate.Readable(r.conn) { // otherwise the other read is about to return
			return nil
		}
		runtime.Gosched()
	}
	defer r.reading.Unlock()

	for r.end == nil && r.saved.Len() < maxReadAhead && tcpstate.Readable(r.conn) {
		r.saved.Grow(backlogBytes)
		buf := r.saved.AvailableBuffer()[:backlogBytes]
		var n int
		n, r.end = r.conn.Read(buf)
		r.saved.Write(buf[:n])

		// A system may report a reset only once, and to the poll. An empty write still finds it, and sends nothing.
		if r.end == io.EOF {
			_, err := r.conn.Write(nil)
			r.end = cmp.Or(err, io.EOF)
		}
	}
	return r.end
}

// peekArrived returns a copy of the input that has arrived, and leaves it for Read.
func (r *readAhead) peekArrived() []byte {
	_ = r.save() // Read returns the end later

	r.reading.Lock()
	defer r.reading.Unlock()
	return bytes.Clone(r.saved.Bytes())
}

// hasSaved reports whether a Read gets data that save has taken.
func (r *readAhead) hasSaved() bool {
	r.reading.Lock()
	defer r.reading.Unlock()
	return r.saved.Len() > 0
}
