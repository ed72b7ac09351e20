// SPDX-License-Identifier: Apache-2.0

//go:build linux

package trail

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"
)

// A message of the proxy process is an ID of 8 bytes, the version, the class of the record, and the
// record. The answer is the ID, and an error if the record is not on the disk.
const (
	idSize     = 8
	versionAt  = idSize
	classAt    = idSize + 1
	headerSize = idSize + 2

	messageVersion = 1
)

var errNewerMessage = errors.New("the record is from a newer Curfew than the privileged process; restart the agent")

const (
	maxBatch      = 256         // records that are written at once
	answerTimeout = time.Second // a proxy process that does not read answers gets none
	tidyInterval  = time.Minute
	logInterval   = 10 * time.Minute // between lines about records that are lost
	eofPause      = 10 * time.Millisecond
)

// Pair returns both ends of a connection for records. The privileged process keeps both, because it passes the client's end to each proxy
// process that it starts.
func Pair() (server, client *os.File, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("audit log: %w", os.NewSyscallError("socketpair", err))
	}
	return os.NewFile(uintptr(fds[0]), "audit-server"), os.NewFile(uintptr(fds[1]), "audit-client"), nil
}

// server writes the records of the proxy process. It answers each when it is on the disk or lost.
type server struct {
	w   *Writer
	log *slog.Logger

	unanswered []batch
	records    int              // in unanswered
	due        <-chan time.Time // the end of the window; nil if all is answered

	lostSignatures lostSignatures
}

// message is a message of a proxy process, or the record of a signature.
type message struct {
	from *source // nil for a signature
	text []byte
	node string // of a signature
}

// batch is messages that have arrived together, and their entries.
type batch struct {
	messages []message
	entries  []entry
}

func (s *server) run(messages <-chan message) {
	ticker := time.NewTicker(tidyInterval)
	defer ticker.Stop()
	lost, untidy := rate.Sometimes{Interval: logInterval}, rate.Sometimes{Interval: logInterval}
	tidy := func() {
		if err := s.w.tidy(); err != nil {
			untidy.Do(func() { s.log.Warn("old audit records may not be deleted", "error", err) })
		}
	}
	answer := func() {
		if err := s.answer(); err != nil {
			lost.Do(func() { s.log.Warn("audit log", "complete", false, "error", err) })
		}
		s.noteLostSignatures(gapInterval)
	}
	defer s.noteLostSignatures(0)
	defer answer()
	for tidy(); ; {
		select {
		case <-ticker.C:
			tidy()
		case <-s.due:
			answer()
		case first, ok := <-messages:
			if !ok {
				return
			}
			if canWait := s.put(append([]message{first}, waiting(messages)...)); !canWait {
				answer()
			}
		}
	}
}

// put writes the records of messages. It reports whether their sync can wait for the end of the window.
func (s *server) put(messages []message) (canWait bool) {
	s.records += len(messages)
	canWait = s.records < maxBatch
	entries := make([]entry, len(messages))
	for i, m := range messages {
		entries[i] = entry{class: class(m.text[classAt]), record: m.text[headerSize:]}
		canWait = canWait && !budgets[entries[i].class].essential
	}
	s.w.put(entries)
	if s.unanswered = append(s.unanswered, batch{messages, entries}); s.due == nil && canWait {
		s.due = time.After(s.w.window)
	}
	return canWait
}

// answer syncs the records, and answers them. It returns the error of the first one that is lost.
func (s *server) answer() (err error) {
	s.w.sync()
	var last *source
	deadline := time.Now().Add(answerTimeout)
	for _, b := range s.unanswered {
		for i, m := range b.messages {
			err = cmp.Or(err, b.entries[i].err)
			if m.from == nil && b.entries[i].err != nil {
				s.lostSignatures.count++
				s.lostSignatures.node = m.node
			}
			if m.from == nil || m.from.ended.Load() {
				continue
			}
			if m.from != last {
				last, _ = m.from, m.from.conn.SetWriteDeadline(deadline) // fails on a closed connection only
			}
			_, _ = m.from.conn.Write(answerTo(m.text, b.entries[i].err))
		}
	}
	s.unanswered, s.records, s.due = nil, 0, nil
	return err
}

// receive passes on the messages of a proxy process.
func (from *source) receive(messages chan<- message) {
	conn := from.conn
	m := make([]byte, headerSize+MaxRecord+1) // longer messages arrive cut, and are then no records
	for {
		n, err := conn.Read(m)
		switch {
		case errors.Is(err, io.EOF) && !from.ended.Load(): // an empty message, which must not end the trail
			time.Sleep(eofPause)
		case err != nil:
			return
		case n > versionAt && m[versionAt] > messageVersion, n > classAt && class(m[classAt]) >= classSignature:
			_ = conn.SetWriteDeadline(time.Now().Add(answerTimeout)) // fails on a closed connection only
			_, _ = conn.Write(answerTo(m, errNewerMessage))
		case n > headerSize:
			messages <- message{from: from, text: bytes.Clone(m[:n])}
		}
	}
}

// waiting returns the messages that have arrived.
func waiting(messages <-chan message) (batch []message) {
	for len(batch) < maxBatch {
		select {
		case m, ok := <-messages:
			if !ok {
				return batch
			}
			batch = append(batch, m)
		default:
			return batch
		}
	}
	return batch
}

func answerTo(m []byte, err error) []byte {
	answer := m[:idSize:idSize]
	if err != nil {
		answer = append(answer, err.Error()...)
	}
	return answer
}
