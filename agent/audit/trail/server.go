// SPDX-License-Identifier: Apache-2.0

//go:build linux

package trail

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// A message of the proxy process is an ID of 8 bytes, the version, a byte that is 1 if the record is urgent, and the
// record. The answer is the ID, and an error if the record is not on the disk.
const (
	idSize     = 8
	versionAt  = idSize
	urgentAt   = idSize + 1
	headerSize = idSize + 2

	messageVersion = 1
)

var errNewerMessage = errors.New("the record is from a newer Curfew than the privileged process: restart the agent")

const (
	maxBatch      = 256         // records that are written at once
	answerTimeout = time.Second // a proxy process that does not read answers gets none
)

// Pair returns both ends of a connection for records. The privileged process keeps both, because it passes the client's end to each proxy
// process that it starts.
func Pair() (server, client *os.File, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("audit trail: %w", os.NewSyscallError("socketpair", err))
	}
	return os.NewFile(uintptr(fds[0]), "audit-server"), os.NewFile(uintptr(fds[1]), "audit-client"), nil
}

// Serve writes the records that arrive at the server's end of a Pair, until ctx is done. It then closes the end and the writer.
func Serve(ctx context.Context, end *os.File, w *Writer, log *slog.Logger) error {
	conn, err := net.FileConn(end)
	if err := errors.Join(err, end.Close()); err != nil {
		return errors.Join(fmt.Errorf("audit trail: %w", err), w.Close())
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() }) // ends the reader
	defer stop()
	messages := make(chan []byte, maxBatch)
	go func() {
		defer close(messages)
		m := make([]byte, headerSize+MaxRecord+1) // longer messages arrive cut, and are then no records
		for {
			n, err := conn.Read(m)
			if err != nil {
				return
			}
			if n > versionAt && m[versionAt] > messageVersion {
				_ = conn.SetWriteDeadline(time.Now().Add(answerTimeout)) // fails on a closed connection only
				_, _ = conn.Write(answerTo(m, errNewerMessage))
			} else if n > headerSize {
				messages <- bytes.Clone(m[:n])
			}
		}
	}()
	failed := false
	for first := range messages {
		batch := append([][]byte{first}, waiting(messages)...)
		err, urgentErr := w.appendMessages(batch)
		if failed != (err != nil) {
			failed = err != nil
			log.Warn("audit trail", "complete", !failed, "error", err)
		}
		for _, m := range batch {
			_ = conn.SetWriteDeadline(time.Now().Add(answerTimeout)) // fails on a closed connection only
			if urgent(m) {
				_, _ = conn.Write(answerTo(m, urgentErr))
			} else {
				_, _ = conn.Write(answerTo(m, err))
			}
		}
	}
	return w.Close()
}

// waiting returns the messages that have arrived.
func waiting(messages <-chan []byte) (batch [][]byte) {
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

func urgent(m []byte) bool { return m[urgentAt] == 1 }

// appendMessages adds the records of messages. If there is no room for all, it adds the urgent ones.
func (w *Writer) appendMessages(batch [][]byte) (err, urgentErr error) {
	var all, first [][]byte
	for _, m := range batch {
		all = append(all, m[headerSize:])
		if urgent(m) {
			first = append(first, m[headerSize:])
		}
	}
	if err = w.Append(false, all...); !errors.Is(err, ErrFull) || len(first) == 0 {
		return err, err
	}
	return err, w.Append(true, first...)
}

func answerTo(m []byte, err error) []byte {
	answer := m[:idSize:idSize]
	if err != nil {
		answer = append(answer, err.Error()...)
	}
	return answer
}
