// SPDX-License-Identifier: Apache-2.0

package hub

import (
	"bytes"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

// outbox has the requests after which a spare goes on waiting. None may follow the request that uses the spare.
type outbox struct {
	mu     sync.Mutex // held during writes
	unsent bytes.Buffer
	closed bool
}

// send writes a request within a time, together with those that come meanwhile. It returns false if a dial has claimed
// the spare. An error closes the spare.
func (s *spare) send(r dialout.Request, within time.Duration) bool {
	s.outbox.mu.Lock()
	defer s.outbox.mu.Unlock()

	if s.outbox.closed {
		return false
	}

	isFirst := s.outbox.unsent.Len() == 0
	_ = dialout.Send(&s.outbox.unsent, r) // strings and numbers, into memory: never fails

	if within == 0 {
		s.flushLocked()
	} else if isFirst {
		time.AfterFunc(within, func() {
			s.outbox.mu.Lock()
			defer s.outbox.mu.Unlock()
			s.flushLocked()
		})
	}
	return true
}

func (s *spare) closeOutbox() {
	s.outbox.mu.Lock()
	defer s.outbox.mu.Unlock()

	s.flushLocked()
	s.outbox.closed = true
}

func (s *spare) flushLocked() {
	if s.outbox.unsent.Len() == 0 {
		return
	}

	_ = s.SetWriteDeadline(time.Now().Add(time.Second)) // after an error the write fails, too
	if _, err := s.Write(s.outbox.unsent.Bytes()); err != nil || s.SetWriteDeadline(time.Time{}) != nil {
		s.Close()
	}
	s.outbox.unsent = bytes.Buffer{}
}
