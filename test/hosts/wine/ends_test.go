// SPDX-License-Identifier: Apache-2.0

//go:build wine

package wine

import (
	"errors"
	"io"
	"net"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// ends checks what each side sees when the other has gone.
func (u *user) ends(t *testing.T) {
	t.Run("last bytes", u.lastBytes)
	t.Run("complete upload", u.completeUpload)
	t.Run("aborted upload", u.abortedUpload)
}

// connectRaw returns both ends of a connection through a local port.
func (u *user) connectRaw(t *testing.T) (local, service *net.TCPConn) {
	t.Helper()
	p := u.start(t, program, "connect", "raw", "--allow-other-users")
	harness.WaitText(t, "Ctrl-C", p.Output)
	conn, err := net.Dial("tcp", regexp.MustCompile(`127\.0\.0\.1:\d+`).FindString(p.Output()))
	kit.Check(t, err)
	t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(harness.Timeout))

	_ = u.raw.SetDeadline(time.Now().Add(harness.Timeout))
	service, err = u.raw.AcceptTCP()
	kit.Check(t, err)
	t.Cleanup(func() { service.Close() })
	_ = service.SetDeadline(time.Now().Add(harness.Timeout))
	return conn.(*net.TCPConn), service
}

// The program is slow to read, so the Windows program holds most of the answer when the tunnel breaks.
func (u *user) lastBytes(t *testing.T) {
	const size = 1 << 20
	local, service := u.connectRaw(t)
	kit.Must(service.Write(make([]byte, size)))(t)
	harness.Eventually(t, "the agent to take the answer", func() error {
		if tcpstate.Of(service).Unacknowledged > 0 {
			return errors.New("bytes are on their way")
		}
		return nil
	})
	_ = service.SetLinger(0)
	service.Close()

	time.Sleep(time.Second) // the program is busy
	if n, err := io.Copy(io.Discard, local); n != size || !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the program got %d bytes and %v, want %d and a reset", n, err, size)
	}
}

func (u *user) completeUpload(t *testing.T) {
	if sent, got, err := u.upload(t, -1); got != sent || err != nil {
		t.Errorf("the service got %d of %d bytes and %v, want all and a normal end", got, sent, err)
	}
}

func (u *user) abortedUpload(t *testing.T) {
	if sent, got, err := u.upload(t, 0); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the service got %d of %d bytes and %v, want a reset", got, sent, err)
	}
}

// upload sends to a service that does not read, until the last bytes wait in the socket of the Windows program. Then
// the sender closes with a value for SetLinger, and the service talks before it reads.
func (u *user) upload(t *testing.T, linger int) (sent, got int64, err error) {
	local, service := u.connectRaw(t)
	for !staysUnread(t, local) {
		n := kit.Must(local.Write(make([]byte, 32<<10)))(t)
		sent += int64(n)
	}
	_ = local.SetLinger(linger)
	local.Close()

	for range 3 { // the first write to the closed socket causes a reset, and the next one meets it
		_, _ = io.WriteString(service, "still reading\n") // the read below gets the error
		time.Sleep(100 * time.Millisecond)
	}
	got, err = io.Copy(io.Discard, service)
	return sent, got, err
}

// staysUnread reports whether the peer of a connection on this host leaves input in its socket for half a second.
func staysUnread(t *testing.T, conn net.Conn) bool {
	for until := time.Now().Add(500 * time.Millisecond); time.Now().Before(until); {
		out, err := exec.Command("ss", "-Htn", "src", conn.RemoteAddr().String(), "dst", conn.LocalAddr().String()).Output()
		fields := strings.Fields(string(out))
		if err != nil || len(fields) < 2 {
			t.Fatalf("ss: %q, %v", out, err)
		}
		if unread, _ := strconv.Atoi(fields[1]); unread == 0 {
			return false
		}
	}
	return true
}
