// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"sync"
	"sync/atomic"
)

// Sizes of TLS 1.3 records (RFC 8446, section 5).
const (
	recordHeader = 5
	recordTail   = 1 + 16 // the inner content type and the tag of every AEAD in use
	maxPayload   = 1 << 14
	maxInner     = maxPayload + 256 // with padding, content type and tag
	stride       = recordHeader + maxPayload + recordTail
	bulkRecords  = 8  // 128 KiB of payload
	largeRecords = 32 // 512 KiB
)

// span is a part of a chunk with payload.
type span struct{ off, n int }

// chunk is a buffer with payload that moves from one leg to the other. Each span has room for a record header before it and a record
// tail behind it. So records are decrypted and encrypted in place, and payload is never copied between the legs. A chunk belongs to one
// goroutine at a time.
type chunk struct {
	mem   []byte
	spans []span
	bufs  [][]byte // scratch for the writer
	pool  *sync.Pool
}

// There are three sizes, all larger than the largest record: small chunks for requests, bulk chunks for streams of
// data, and large ones for the fastest streams. No goroutine holds a chunk while it waits for input.
var smallChunks, bulkChunks, largeChunks sync.Pool

// maxLargeChunks limits the large chunks in use, because a peer that stops reading keeps its chunk.
const maxLargeChunks = 32

var largeChunksInUse atomic.Int32

func getChunk(bulk bool) *chunk {
	if bulk {
		return chunkFrom(&bulkChunks, bulkRecords*stride)
	}
	return chunkFrom(&smallChunks, recordHeader+maxInner+recordTail)
}

// getLargeChunk returns a bulk chunk if too many large ones are in use.
func getLargeChunk() *chunk {
	if largeChunksInUse.Add(1) > maxLargeChunks {
		largeChunksInUse.Add(-1)
		return getChunk(true)
	}
	return chunkFrom(&largeChunks, largeRecords*stride)
}

func chunkFrom(pool *sync.Pool, size int) *chunk {
	if c, ok := pool.Get().(*chunk); ok {
		return c
	}
	return &chunk{mem: make([]byte, size), pool: pool}
}

func (c *chunk) free() {
	c.spans = c.spans[:0]
	clear(c.bufs)
	c.bufs = c.bufs[:0]
	if c.pool == &largeChunks {
		largeChunksInUse.Add(-1)
	}
	c.pool.Put(c)
}

// chunkOf returns a small chunk with as much of p as fits, and the rest of p.
func chunkOf(p []byte) (c *chunk, rest []byte) {
	c = getChunk(false)
	n := copy(c.mem[recordHeader:recordHeader+maxPayload], p)
	c.spans = append(c.spans, span{recordHeader, n})
	return c, p[n:]
}

// payload returns the number of bytes in all spans.
func (c *chunk) payload() int {
	n := 0
	for _, s := range c.spans {
		n += s.n
	}
	return n
}

// scatter returns the memory for a read of plain payload, one buffer for each span.
func (c *chunk) scatter() [][]byte {
	c.bufs = c.bufs[:0]
	for off := recordHeader; off+maxPayload+recordTail <= len(c.mem); off += stride {
		c.bufs = append(c.bufs, c.mem[off:off+maxPayload])
	}
	return c.bufs
}

// scattered sets the spans after a read of n bytes into the memory from scatter.
func (c *chunk) scattered(n int) {
	c.spans = c.spans[:0]
	for off := recordHeader; n > 0; off += stride {
		m := min(n, maxPayload)
		c.spans = append(c.spans, span{off, m})
		n -= m
	}
}

// maxGather is the number of buffers up to which one write is cheaper than to copy them into one. More are cheaper
// too, if the records are half full on average.
const maxGather = 8

// maxIovecs limits the buffers of one system call. The kernel accepts 1,024.
const maxIovecs = 64

// gather returns the payload in a few buffers. It may move payload within the chunk.
func (c *chunk) gather() [][]byte {
	c.bufs = c.bufs[:0]
	if len(c.spans) <= maxGather || c.payload() >= len(c.spans)*maxPayload/2 {
		for _, s := range c.spans {
			c.bufs = append(c.bufs, c.mem[s.off:s.off+s.n])
		}
		return c.bufs
	}
	end := 0
	for _, s := range c.spans {
		end += copy(c.mem[end:], c.mem[s.off:s.off+s.n])
	}
	c.bufs = append(c.bufs, c.mem[:end])
	return c.bufs
}
