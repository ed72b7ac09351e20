// SPDX-License-Identifier: Apache-2.0

package client

import (
	"errors"
	"io"
	"sync"
	"sync/atomic"
)

// A connection waits with small buffers of its own. It borrows large ones only while data is on its way.
const (
	smallBuffer = 1 << 10
	largeBuffer = 128 << 10
)

var largeBuffers = sync.Pool{New: func() any { return new([largeBuffer]byte) }}

// arrivedReader is a stream that can be read without waiting.
type arrivedReader interface {
	// readArrived is Read, but returns 0 and no error instead of waiting.
	readArrived(p []byte) (int, error)
}

// pump copies from src to dst until src ends. Then it sets closed, and closes dst for writing.
func pump(dst closeWriter, src io.Reader, closed *atomic.Bool) (readErr, writeErr error) {
	size := largeBuffer
	more, borrows := src.(arrivedReader)
	if borrows {
		size = smallBuffer
	}
	buf := make([]byte, size)

	for readErr == nil {
		var n int
		n, readErr = src.Read(buf)

		switch {
		case borrows && n == size && readErr == nil: // one write for all, so that a message is not split
			large := largeBuffers.Get().(*[largeBuffer]byte)
			copy(large[:], buf)
			n, readErr = more.readArrived(large[size:])
			_, writeErr = dst.Write(large[:size+n])
			largeBuffers.Put(large)
		case n > 0:
			_, writeErr = dst.Write(buf[:n])
		}
		if writeErr != nil {
			return nil, writeErr
		}
	}

	if !errors.Is(readErr, io.EOF) {
		return readErr, nil
	}
	closed.Store(true) // first, because the other direction can fail as a result
	return nil, dst.CloseWrite()
}
