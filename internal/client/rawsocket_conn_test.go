// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"
)

func pair(t *testing.T) (own net.Conn, peer *net.TCPConn) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	if own, err = net.Dial("tcp", l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = own.Close() })

	if peer, err = l.AcceptTCP(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = peer.Close() })
	return own, peer
}

func TestSameResultsAsPackageNet(t *testing.T) {
	for name, event := range map[string]func(own net.Conn, peer *net.TCPConn){
		"half-close": func(_ net.Conn, peer *net.TCPConn) { _ = peer.CloseWrite() },
		"close":      func(own net.Conn, _ *net.TCPConn) { _ = own.Close() },
		"deadline":   func(own net.Conn, _ *net.TCPConn) { _ = own.SetDeadline(time.Unix(1, 0)) },
		"reset": func(_ net.Conn, peer *net.TCPConn) {
			_ = peer.SetLinger(0)
			_ = peer.Close()
		},
	} {
		results := func(wrap func(net.Conn) net.Conn) (text string) {
			own, peer := pair(t)
			own = wrap(own)
			event(own, peer)

			for _, call := range []func([]byte) (int, error){own.Read, own.Write, own.Read} {
				text += fmt.Sprintln(call(make([]byte, 1)))
				text += fmt.Sprintln(call(nil))
			}
			return strings.ReplaceAll(text, fmt.Sprintf("%v->%v", own.LocalAddr(), own.RemoteAddr()), "")
		}

		want := results(func(c net.Conn) net.Conn { return c })
		if got := results(wrapRaw); got != want {
			t.Errorf("%s: got\n%swant\n%s", name, got, want)
		}
	}
}

func TestWriteThatIsLargerThanTheBuffers(t *testing.T) {
	own, peer := pair(t)
	sent := make([]byte, 16<<20)
	_, _ = rand.Read(sent)
	go func() {
		_, _ = wrapRaw(own).Write(sent) // the read shows a failure
		_ = own.Close()
	}()

	if got, err := io.ReadAll(wrapRaw(peer)); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("got %d of %d bytes: %v", len(got), len(sent), err)
	}
}
