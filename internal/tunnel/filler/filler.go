// SPDX-License-Identifier: Apache-2.0

// Package filler defines the keep-alive that an agent sends to a tunnel's client or to a connector, so that a load
// balancer or proxy doesn't drop a quiet connection. It doesn't open connections or handle keys.
//
// A filler is sent between two TLS records, and the receiver strips it below TLS. It can't be a real record, because
// crypto/tls rejects more than 16 consecutive records without payload, including key updates. A filler isn't
// authenticated, so the receiver must never attach any meaning to it.
//
// No filler is sent while the buffers along the path are full, or after the server closes its side of the connection.
package filler

import (
	"io"
	"net"
)

// ALPN is offered beside the real protocol by a peer that reads through Strip. No other peer may get a filler.
const ALPN = "curfew-filler"

const (
	headerSize = 5
	// header is that of an empty TLS 1.3 record, which a gateway never sends. So firewalls see valid TLS.
	header = "\x17\x03\x03\x00\x11"

	// Record is one filler. Its body means nothing.
	Record = header + "curfew keep-alive"
)

// MinRead is the size of the smallest buffer for a read through Strip.
const MinRead = headerSize

// Strip returns a connection whose reads leave out fillers. Call it before the TLS handshake. A read never ends within
// the header of a record.
func Strip(conn net.Conn) net.Conn { return &stripped{Conn: conn} }

type stripped struct {
	net.Conn

	head     [headerSize - 1]byte // the start of a header whose rest has not arrived
	held     int                  // bytes in head
	left     int                  // bytes of the present record that have not arrived
	inFiller bool                 // the present record is a filler
}

// NetConn is for package tcpstate.
func (c *stripped) NetConn() net.Conn { return c.Conn }

func (c *stripped) Read(p []byte) (int, error) {
	if len(p) < MinRead {
		return 0, io.ErrShortBuffer
	}

	for {
		held := copy(p, c.head[:c.held])
		n, err := c.Conn.Read(p[held:])

		if kept := c.strip(p[:held+n]); kept > 0 || err != nil {
			return kept, err
		}
	}
}

// strip moves the bytes of real records to the start of p, and returns their number.
func (c *stripped) strip(p []byte) (kept int) {
	at := 0
	for at < len(p) {
		if c.left == 0 {
			if len(p)-at < headerSize {
				break
			}
			c.inFiller = string(p[at:at+headerSize]) == header
			c.left = headerSize + int(p[at+3])<<8 + int(p[at+4])
		}

		n := min(c.left, len(p)-at)
		if !c.inFiller {
			if kept != at {
				copy(p[kept:], p[at:at+n])
			}
			kept += n
		}
		at += n
		c.left -= n
	}

	c.held = copy(c.head[:], p[at:])
	return kept
}
