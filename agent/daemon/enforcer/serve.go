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

	"github.com/curfew-proxy/curfew/internal/session"
)

// server receives the messages of one proxy process.
type server struct {
	file   *os.File
	pair   syscall.RawConn // of file
	killer *sharedKiller   // nil with Config.Userspace
	log    *slog.Logger

	started time.Time
	beat    atomic.Int64 // the time of the last message, in ns since started; stands still in suspend
	busy    atomic.Bool  // in a kill, so that heartbeats wait
	pausing atomic.Bool  // see pause
	events  chan<- event
	stopped <-chan struct{} // closed when events has no receiver any more

	parts     map[uint32][]session.Socket // kills that are being received
	pending   int                         // sockets in parts
	finishing bool                        // see finishKill
	in, out   []byte
	received  message
}

// event is a message for the supervisor.
type event struct {
	typ  messageType // any from the proxy but Heartbeat and Kill
	seq  uint32
	text string
}

// serve returns nil when the proxy process closes its end, and an error for an invalid message.
func (s *server) serve() error {
	s.in, s.parts = make([]byte, maxMessage+1), map[uint32][]session.Socket{}
	for {
		if s.pausing.Load() && len(s.parts) == 0 {
			return errPaused
		}
		n, err := readQuietly(s.pair, s.in)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			if len(s.parts) == 0 || !s.finishKill() {
				return errPaused
			}
			continue
		}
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

// pauseTimeout limits how long a kill under way can delay a pause.
const pauseTimeout = time.Second

// pause makes serve return errPaused between two requests. Those that it has not read stay in the pair.
func (s *server) pause() {
	_ = s.file.SetWriteDeadline(time.Now().Add(2 * pauseTimeout)) // fails on a closed file only
	_ = s.file.SetReadDeadline(time.Unix(1, 0))
	s.pausing.Store(true)
}

// finishKill gives the last parts of a kill time to arrive during a pause. It returns false if it has done so before.
func (s *server) finishKill() bool {
	if s.finishing {
		return false
	}
	s.finishing = true
	return s.file.SetReadDeadline(time.Now().Add(pauseTimeout)) == nil
}

func (s *server) handle(m *message) error {
	s.alive()
	switch m.typ {
	case typeHeartbeat:
	case typeKill:
		return s.receiveKill(m)
	case typeReady, typeGoodbye, typeAccepted, typeRefused, typePrepared, typeRetired:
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
