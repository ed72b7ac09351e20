// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bufio"
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/tunnel/filler"
)

const (
	recordHeaderBytes = 5
	fullRecordBytes   = recordHeaderBytes + 16<<10 + 17 // with the content type and the tag of TLS 1.3
)

// Reads begin at one record, and grow with a download for as long as it doesn't pause.
const (
	readGrowth = 16 // bytes of the download for each byte of a read
	readPause  = 20 * time.Millisecond
)

// recordConn is a socket whose reads leave out fillers, and stop at the end of each TLS record. crypto/tls never shrinks
// its input buffer, and would grow it to the size of several records. One goroutine may read while others write.
type recordConn struct {
	net.Conn      // never splits a header: see filler.Strip
	noWait   bool // reads fail with notArrivedError instead of reading the socket

	small []byte
	large *[largeBuffer]byte // borrowed, or nil
	input []byte             // the unread part of small or large
	err   error              // follows input
	left  int                // unread bytes of the present record

	burst    int       // bytes since the last pause
	lastRead time.Time // of a large buffer

	writing sync.Mutex    // held during each write, because a read of crypto/tls can send an alert; guards batch
	batch   *bufio.Writer // see batched; nil between its writes
}

func newRecordConn(socket net.Conn) *recordConn {
	return &recordConn{Conn: filler.Strip(socket), small: make([]byte, smallBuffer)}
}

// NetConn is for package tcpstate.
func (c *recordConn) NetConn() net.Conn { return c.Conn }

func (c *recordConn) Read(p []byte) (int, error) {
	if len(c.input) == 0 && c.err == nil {
		if c.noWait {
			return 0, notArrivedError{}
		}
		c.fill()
	}
	if len(c.input) == 0 {
		err := c.err
		c.err = nil // it may be a deadline
		return 0, err
	}

	if c.left == 0 {
		c.left = recordHeaderBytes + int(binary.BigEndian.Uint16(c.input[3:]))
	}
	n := copy(p, c.input[:min(c.left, len(c.input))])
	c.input = c.input[n:]
	c.left -= n
	return n, nil
}

// fill waits for input. It holds a large buffer only in the middle of a record, whose rest must be on its way.
func (c *recordConn) fill() {
	c.input = c.small
	if c.large != nil {
		largeBuffers.Put(c.large)
		c.large = nil
	}
	if c.left > 0 {
		c.large = largeBuffers.Get().(*[largeBuffer]byte)
		c.input = c.large[:c.readSize()]
	}

	var n int
	n, c.err = c.Conn.Read(c.input)
	c.input = c.input[:n]
	c.burst = min(c.burst+n, readGrowth*largeBuffer)
}

// readSize keeps reads small for a program that reads slowly. The kernel takes large reads for a fast reader, and lets
// the receive buffer grow to megabytes, which the program would keep receiving for seconds after a kill.
func (c *recordConn) readSize() int {
	now := time.Now()
	if now.Sub(c.lastRead) > readPause {
		c.burst = 0
	}
	c.lastRead = now
	return max(c.burst/readGrowth, fullRecordBytes)
}

// notArrivedError is like a passed deadline, after which crypto/tls can read on.
type notArrivedError struct{}

func (notArrivedError) Error() string   { return "no more input has arrived" }
func (notArrivedError) Timeout() bool   { return true }
func (notArrivedError) Temporary() bool { return true }

// decrypted is the stream in the records of a recordConn.
type decrypted struct {
	io.Reader
	records *recordConn
}

// withRecords makes an arrivedReader of a stream that reads from conn, which must come from dialToCarry.
func withRecords(stream io.Reader, conn *tls.Conn) decrypted {
	return decrypted{stream, conn.NetConn().(*patientConn).records}
}

func (d decrypted) readArrived(p []byte) (n int, err error) {
	d.records.noWait = true
	for n < len(p) && err == nil {
		var got int
		got, err = d.Read(p[n:])
		n += got
	}
	d.records.noWait = false

	if err == (notArrivedError{}) {
		return n, nil
	}
	return n, err
}
