// SPDX-License-Identifier: Apache-2.0

package probe

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// recorder takes the place of a test that a check may end.
type recorder struct {
	testing.TB
	failed bool
}

func (r *recorder) Fatalf(string, ...any) {
	r.failed = true
	runtime.Goexit()
}

var checks = map[string]func(testing.TB, net.Conn){
	"MustWork":  MustWork,
	"MustBeCut": MustBeCut,
	"IsCut":     func(t testing.TB, c net.Conn) { IsCut(t, c) },
	"IsRefused": func(t testing.TB, c net.Conn) { IsRefused(t, c, "x") },
	"MustEnd":   func(t testing.TB, c net.Conn) { _ = MustEnd(t, c) },
	"ReadToEnd": func(t testing.TB, c net.Conn) { _, _ = ReadToEnd(t, c) },
	"MustHang":  func(t testing.TB, c net.Conn) { MustHang(t, c, patience) },
}

func TestEachCheckWithEachPeer(t *testing.T) {
	const ends = "MustBeCut IsCut IsRefused MustEnd ReadToEnd"
	cert := selfsigned.Certificate(t, "server")

	for _, peer := range []struct {
		name     string
		serve    func(c *net.TCPConn)
		passes   string
		timesOut string
	}{
		{"echo", func(c *net.TCPConn) { _, _ = io.Copy(c, c) }, "MustWork IsCut IsRefused", "MustEnd ReadToEnd"},
		{"close", func(c *net.TCPConn) { c.Close() }, ends, ""},
		{"reset", func(c *net.TCPConn) {
			_ = c.SetLinger(0)
			c.Close()
		}, ends, ""},
		{"alert", func(c *net.TCPConn) { // the socket stays open
			config := &tls.Config{Certificates: []tls.Certificate{cert}, ClientAuth: tls.RequireAnyClientCert}
			_ = tls.Server(c, config).Handshake()
		}, ends, ""},
		{"last words", func(c *net.TCPConn) {
			_, _ = io.WriteString(c, "bye")
			_ = c.CloseWrite()
		}, "ReadToEnd IsRefused", ""},
		{"silence", func(*net.TCPConn) {}, "MustHang", ends + " MustWork MustHang"},
	} {
		for name, check := range checks {
			t.Run(peer.name+"/"+name, func(t *testing.T) {
				patience = kit.Patience
				if slices.Contains(strings.Fields(peer.timesOut), name) {
					patience = 10 * time.Millisecond
				}

				c := connect(t, peer.serve)
				if peer.name == "alert" {
					c = tls.Client(c, &tls.Config{InsecureSkipVerify: true})
				}

				r := &recorder{TB: t}
				var checking sync.WaitGroup
				checking.Go(func() { check(r, c) })
				checking.Wait()

				if want := slices.Contains(strings.Fields(peer.passes), name); r.failed == want {
					t.Errorf("passes: %v, want %v", !r.failed, want)
				}
			})
		}
	}
}

func connect(t *testing.T, serve func(*net.TCPConn)) net.Conn {
	l := kit.Must(net.Listen("tcp", "127.0.0.1:0"))(t)
	defer l.Close()

	client := kit.Must(net.Dial("tcp", l.Addr().String()))(t)
	server := kit.Must(l.Accept())(t)

	var serving sync.WaitGroup
	serving.Go(func() { serve(server.(*net.TCPConn)) })
	t.Cleanup(func() {
		client.Close()
		server.Close()
		serving.Wait()
	})
	return client
}

func TestStateOfErrors(t *testing.T) {
	for want, results := range map[State][]error{
		Works: {nil},
		Ended: {io.EOF, syscall.ECONNREFUSED, &url.Error{Err: syscall.ECONNRESET}},
		Hangs: {
			syscall.ETIMEDOUT, context.DeadlineExceeded, context.Canceled, net.ErrClosed,
			&url.Error{Err: fmt.Errorf("handshake: %w", os.ErrDeadlineExceeded)},
			errors.Join(syscall.ECONNRESET, os.ErrDeadlineExceeded),
		},
	} {
		for _, err := range results {
			if got := StateOf(err); got != want {
				t.Errorf("%v: it %s, want: it %s", err, got, want)
			}
		}
	}
}
