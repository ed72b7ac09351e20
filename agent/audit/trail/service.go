// SPDX-License-Identifier: Apache-2.0

//go:build linux

package trail

import (
	"cmp"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// Service writes the records of several proxy processes into one trail. An upgrade has two of them for a moment. Each
// has a Pair of its own, so that none can take the answers for another. It is safe for concurrent use.
type Service struct {
	w        *Writer
	messages chan message
	written  chan struct{} // closed when all messages are in the trail

	mu      sync.Mutex
	sources map[*os.File]*source
}

// source is the server's end of a Pair.
type source struct {
	conn     *net.UnixConn
	ended    atomic.Bool   // it takes no more messages, and gets no answers
	received chan struct{} // closed when receive has returned
}

// NewService begins to delete the records that expire. The caller must call Close or Pause.
func NewService(w *Writer, log *slog.Logger) *Service {
	s := &Service{w: w, messages: make(chan message, maxBatch), written: make(chan struct{}),
		sources: map[*os.File]*source{}}
	go func() {
		defer close(s.written)
		(&server{w: w, log: log}).run(s.messages)
	}()
	return s
}

// Add writes the records that arrive at the server's end of a Pair. The caller must close end.
func (s *Service) Add(end *os.File) error {
	file, err := net.FileConn(end)
	conn, ok := file.(*net.UnixConn)
	if !ok {
		return fmt.Errorf("audit log: %w", cmp.Or(err, error(unix.ENOTSOCK)))
	}
	from := &source{conn: conn, received: make(chan struct{})}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sources[end] = from
	go func() {
		defer close(from.received)
		from.receive(s.messages)
	}()
	return nil
}

// Remove undoes Add. The records that have arrived are still written.
func (s *Service) Remove(end *os.File) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if from := s.sources[end]; from != nil {
		from.end()
		<-from.received
		_ = from.conn.Close() // nothing waits to be sent
		delete(s.sources, end)
	}
}

// end makes receive return after the last message.
func (from *source) end() {
	from.ended.Store(true)
	_ = from.conn.CloseRead() // fails on a closed connection only
}

// Close writes the records that have arrived, and closes the writer.
func (s *Service) Close() error { return s.stop((*source).end) }

// Pause is Close for a process that goes on with another program. It answers all messages that it has read. The others
// stay in their pairs.
func (s *Service) Pause() error {
	return s.stop(func(from *source) { _ = from.conn.SetReadDeadline(time.Unix(1, 0)) }) // the connection is open
}

func (s *Service) stop(stopReceiving func(*source)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, from := range s.sources {
		stopReceiving(from)
		<-from.received
	}
	close(s.messages)
	<-s.written
	for _, from := range s.sources {
		_ = from.conn.Close() // nothing waits to be sent
	}
	clear(s.sources)
	return s.w.Close()
}
