// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bufio"
	"cmp"
	"crypto/tls"
	"sync"
)

// batches have room for the records of a large buffer.
var batches = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, largeBuffer+smallBuffer) }}

// batched sends all records of a write with one system call. The connection must come from dialToCarry. Only one
// goroutine may write, and not again after an error.
type batched struct{ *tls.Conn }

func (b batched) Write(p []byte) (int, error) {
	if len(p) <= smallBuffer {
		return b.Conn.Write(p)
	}

	socket := b.NetConn().(*patientConn).records
	socket.beginBatch()
	n, err := b.Conn.Write(p)
	return n, cmp.Or(err, socket.sendBatch())
}

func (c *recordConn) beginBatch() {
	c.writing.Lock()
	defer c.writing.Unlock()

	c.batch = batches.Get().(*bufio.Writer)
	c.batch.Reset(c.Conn)
}

func (c *recordConn) Write(p []byte) (int, error) {
	c.writing.Lock()
	defer c.writing.Unlock()

	if c.batch != nil {
		return c.batch.Write(p)
	}
	return c.Conn.Write(p)
}

func (c *recordConn) sendBatch() error {
	c.writing.Lock()
	defer c.writing.Unlock()

	err := c.batch.Flush()
	batches.Put(c.batch)
	c.batch = nil
	return err
}
