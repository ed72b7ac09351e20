// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/bpf"
)

// server receives the messages of one proxy process.
type server struct {
	pair   syscall.RawConn
	killer *bpf.Killer // nil with Config.Userspace
	log    *slog.Logger

	started time.Time
	beat    atomic.Int64 // the time of the last message, in ns since started; stands still in suspend
	busy    atomic.Bool  // in a kill, so that heartbeats wait
	events  chan<- event
	stopped <-chan struct{} // closed when events has no receiver any more

	parts    map[uint32][]session.Socket // kills that are being received
	pending  int                         // sockets in parts
	in, out  []byte
	received message
}

// event is a message for the supervisor.
type event struct {
	typ  messageType // Ready, Goodbye, Accepted, Refused
	seq  uint32
	text string
}

// serve returns nil when the proxy process closes its end, and an error for an invalid message.
func (s *server) serve() error {
	s.in, s.parts = make([]byte, maxMessage+1), map[uint32][]session.Socket{}
	for {
		n, err := readQuietly(s.pair, s.in)
		if n == 0 && err == nil || errors.Is(err, unix.ECONNRESET) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := s.received.decode(s.in[:n]); err != nil {
			return err
		}
		if err := s.handle(&s.received); err != nil {
			return err
		}
	}
}

func (s *server) handle(m *message) error {
	s.alive()
	switch m.typ {
	case typeHeartbeat:
	case typeKill:
		return s.receiveKill(m)
	case typeReady, typeGoodbye, typeAccepted, typeRefused:
		select {
		case s.events <- event{typ: m.typ, seq: m.seq, text: m.text}:
		case <-s.stopped:
		}
	default:
		return fmt.Errorf("message of type %d from the proxy", m.typ)
	}
	return nil
}

func (s *server) alive() { s.beat.Store(int64(time.Since(s.started))) }

// silence returns the time since the last message. It returns 0 during a kill, because heartbeats have to wait then.
func (s *server) silence() time.Duration {
	if s.busy.Load() {
		return 0
	}
	return time.Since(s.started) - time.Duration(s.beat.Load())
}

func (s *server) send(m *message) error {
	s.out = m.append(s.out[:0])
	err := writeQuietly(s.pair, s.out)
	if errors.Is(err, unix.EPIPE) || errors.Is(err, unix.ECONNRESET) {
		return nil // the proxy process has exited; the next read returns
	}
	return err
}

// send sends a message from any goroutine. It returns an error if the proxy process does not read.
func send(fd int, m *message) error {
	err := unix.Sendto(fd, m.append(nil), unix.MSG_DONTWAIT|unix.MSG_NOSIGNAL, nil)
	return os.NewSyscallError("sendto", err)
}
