// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"math"
	"net"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
	"github.com/curfew-proxy/curfew/test/kit"
	connprobe "github.com/curfew-proxy/curfew/test/kit/probe"
)

// windowsSocket follows the rules of Windows: a reset drops unread input, and all later calls report it.
type windowsSocket struct{ *net.TCPConn }

var errWindowsReset = errors.New("WSAECONNRESET")

func (s windowsSocket) NetConn() net.Conn { return s.TCPConn }

func (s windowsSocket) Read(p []byte) (int, error) {
	if tcpstate.Of(s).Closed {
		return 0, errWindowsReset
	}
	return s.TCPConn.Read(p)
}

func (s windowsSocket) Write(p []byte) (int, error) {
	if tcpstate.Of(s).Closed {
		return 0, errWindowsReset
	}
	return s.TCPConn.Write(p)
}

// macSocket follows the rule of macOS that a write ignores TCP_NOTSENT_LOWAT.
type macSocket struct{ *net.TCPConn }

func (s macSocket) NetConn() net.Conn { return s.TCPConn }

func (s macSocket) Write(p []byte) (int, error) {
	tcpstate.LimitUnsent(s, math.MaxInt32)
	defer tcpstate.LimitUnsent(s, maxUnsent)
	return s.TCPConn.Write(p)
}

// connectProgram returns a program's socket, and the other end.
func connectProgram(t *testing.T) (_, _ *net.TCPConn) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	program, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = program.Close() })
	socket, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = socket.Close() })
	_ = socket.SetDeadline(time.Now().Add(kit.Patience))
	return program.(*net.TCPConn), socket.(*net.TCPConn)
}

// connectOutsideLinux returns a program's socket, and the other end as on Windows.
func connectOutsideLinux(t *testing.T) (*net.TCPConn, *localConn) {
	program, socket := connectProgram(t)
	local := newLocalConn(windowsSocket{socket})
	local.linuxRules = false
	return program, local
}

func TestLittleIsQueuedForASlowProgram(t *testing.T) {
	for _, system := range []string{"linux", "darwin"} {
		t.Run(system, func(t *testing.T) {
			program, socket := connectProgram(t)
			local := newLocalConn(socket)
			if system == "darwin" {
				local = newLocalConn(macSocket{socket})
				local.linuxRules = false
			}

			sent := make([]byte, 4<<20)
			_, _ = rand.Read(sent)
			go func() {
				for piece := range slices.Chunk(sent, smallBuffer/2) { // such as the lines of a log
					_, _ = local.Write(piece) // never fails
				}
				_ = local.Close()
			}()

			// The program reads only when the kernel has to hold data back, or after the close.
			var got bytes.Buffer
			for err := error(nil); err == nil; _, err = io.CopyN(&got, program, 256<<10) {
				var s tcpstate.State
				kit.Eventually(t, "a full buffer", func() bool {
					s = tcpstate.Of(socket)
					return s.PeerFull || s.Closed
				})
				if s.Unacknowledged > 128<<10 {
					t.Fatalf("%d bytes are queued", s.Unacknowledged)
				}
			}

			if !bytes.Equal(got.Bytes(), sent) {
				t.Errorf("the program got %d of %d bytes", got.Len(), len(sent))
			}
		})
	}
}

func TestReasonFitsBehindUnreadResponses(t *testing.T) {
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	program, socket := connectProgram(t)
	local := newLocalConn(socket)

	_ = socket.SetWriteBuffer(1 << 20)
	_ = socket.SetWriteDeadline(time.Now().Add(writePause))
	_, _ = socket.Write(make([]byte, 16<<20)) // ends at the deadline, with full buffers
	shiftIn(local.state.lastAnswer[:], []byte("Z\x00\x00\x00\x05I"))

	signedIn(t, a).closeBroken(t.Context(), local, "postgres", &api.Error{Message: "laptop stolen"})
	if got, err := io.ReadAll(program); !bytes.Contains(got, []byte("laptop stolen")) {
		t.Errorf("the program got %d bytes without the reason: %v", len(got), err)
	}
}

func TestUploadOutsideLinuxEndsAsTheProgramEndedIt(t *testing.T) {
	for _, aborted := range []bool{false, true} {
		program, local := connectOutsideLinux(t)
		_, _ = io.WriteString(program, "upload") // the read below shows a failure
		resetOnClose(program, aborted)
		_ = program.Close()
		kit.Eventually(t, "the end to arrive", func() bool { return !tcpstate.Of(local.Conn).Established })
		for !hasHappened(local.deaf) {
			_, _ = io.WriteString(local, "progress") // never fails
		}

		got, err := io.ReadAll(local)
		if aborted != connprobe.IsEnd(t, err) || !aborted && string(got) != "upload" {
			t.Errorf("aborted: %v; the service gets %q and %v", aborted, got, err)
		}
	}
}

func TestLastBytesOutsideLinuxComeBeforeTheReset(t *testing.T) {
	program, local := connectOutsideLinux(t)
	const sent = 256 << 10 // more than the program's buffer takes
	tcpstate.LimitUnsent(local.Conn, math.MaxInt32)
	_ = tcpstate.Socket(local.Conn).SetWriteBuffer(sent)
	_, _ = local.Write(make([]byte, sent)) // never fails
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		new(Agent).closeBroken(t.Context(), local, "tcp", &brokenError{cause: errCut})
	}()

	select { // the program is busy for longer than the last pause
	case <-closed:
	case <-time.After(2 * writePause):
	}
	if got, err := io.Copy(io.Discard, program); got != sent || !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the program got %d of %d bytes, and %v", got, sent, err)
	}
	<-closed
}
