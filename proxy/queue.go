// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"bytes"
	"sync"
)

// queue is a queue of bytes that holds no memory while it is empty.
type queue struct{ buffer *bytes.Buffer }

var queueBuffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

func (q *queue) bytes() []byte {
	if q.buffer == nil {
		return nil
	}
	return q.buffer.Bytes()
}

func (q *queue) add(p []byte) {
	if len(p) == 0 {
		return
	}
	if q.buffer == nil {
		q.buffer = queueBuffers.Get().(*bytes.Buffer)
	}
	q.buffer.Write(p)
}

func (q *queue) remove(n int) {
	if n == 0 {
		return
	}
	if q.buffer.Next(n); q.buffer.Len() == 0 {
		q.buffer.Reset()
		queueBuffers.Put(q.buffer)
		q.buffer = nil
	}
}
