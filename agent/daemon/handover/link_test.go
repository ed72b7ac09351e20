// SPDX-License-Identifier: Apache-2.0

//go:build linux

package handover

import (
	"errors"
	"fmt"
	"net"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
)

func linkPair(t *testing.T) (a, b *link) {
	t.Helper()
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	a, errA := linkOf(os.NewFile(uintptr(fds[0]), "a"))
	b, errB := linkOf(os.NewFile(uintptr(fds[1]), "b"))
	if err := errors.Join(errA, errB); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { a.close(net.ErrClosed); b.close(net.ErrClosed) })
	return a, b
}

// The reader changes again and again, in the middle of large messages and of calls.
func TestLinkGoesToAnotherProcessWhole(t *testing.T) {
	const calls = 60
	old, reader := linkPair(t)
	go func() { old.close(old.serve(func(*frame) error { return nil })) }()
	done := make(chan error, 1)
	go func() {
		var err error
		for i := 0; i < calls && err == nil; i++ {
			var size int
			if err = old.call(t.Context(), kindLookUp, make([]byte, 10_000*i+1), &size); size != 10_000*i+1 {
				err = fmt.Errorf("call %d: %d bytes, %w", i, size, err)
			}
		}
		done <- err
		old.close(net.ErrClosed)
	}()
	for handled := 0; ; {
		err := reader.serve(func(f *frame) error {
			reader.begin(f.id, 1)
			if handled++; handled%3 == 0 {
				go reader.stopReading()
			} else if handled%7 == 0 {
				reader.stopReading() // and no reply
				return nil
			}
			return with(f, func(body []byte) { reader.finish(f.id, len(body)) })
		})
		if !errors.Is(err, errDetached) || reader.detach() != nil {
			break
		}
		reader = moveLink(t, reader)
	}
	reader.close(net.ErrClosed)
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func moveLink(t *testing.T, l *link) *link {
	t.Helper()
	f, err := newFrame(kindProcess, 0, nil, l.conn)
	if err != nil {
		t.Fatal(err)
	}
	conn, err := socket[*net.UnixConn](f, net.FileConn)
	if err := errors.Join(err, l.conn.Close()); err != nil {
		t.Fatal(err)
	}
	return newLink(conn)
}

func TestErrorsKeepTheirMeaning(t *testing.T) {
	ended := &session.EndedError{ID: session.ID{1}, End: session.End{Reason: session.ReasonKilled, Message: "why"}}
	for _, sent := range []error{
		ended, session.ErrStale, errors.New("any"), fmt.Errorf("%w connections", session.ErrTooMany),
		session.Refuse(session.ReasonBoundAddress, session.ErrUnknownKey),
		fmt.Errorf("%w: %w", session.ErrRequestDenied, session.Refuse(session.ReasonDenied, session.ErrUnverifiedEmail)),
	} {
		var a decision
		f, err := newFrame(kindReply, 0, decision{Err: faultOf(sent)})
		if err != nil || f.decode(&a) != nil {
			t.Fatal(err)
		}
		got := a.Err.err()
		if got.Error() != sent.Error() || session.ReasonOf(got) != session.ReasonOf(sent) {
			t.Errorf("%v arrives as %v, with the reason %s", sent, got, session.ReasonOf(got))
		}
		for _, sentinel := range sentinels {
			if errors.Is(got, sentinel) != errors.Is(sent, sentinel) {
				t.Errorf("%v, and %v", sent, sentinel)
			}
		}
	}
}
