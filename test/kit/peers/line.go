// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

// SlowLine returns an address at which a server is a round trip away. It passes on half-closes and resets.
func SlowLine(t testing.TB, target string, roundTrip time.Duration) string {
	return startForwarder(t, target, func(client, server *net.TCPConn) {
		time.Sleep(roundTrip) // the handshake

		var both sync.WaitGroup
		both.Go(func() { copyLate(server, client, roundTrip/2) })
		both.Go(func() { copyLate(client, server, roundTrip/2) })
		both.Wait()
	})
}

// Balancer returns the address of a balancer that closes both of its connections as soon as one ends.
func Balancer(t testing.TB, target string) string {
	return startForwarder(t, target, func(client, server *net.TCPConn) {
		go func() {
			_, _ = io.Copy(server, client)
			server.Close()
		}()
		_, _ = io.Copy(client, server)
	})
}

func startForwarder(t testing.TB, target string, forward func(client, server *net.TCPConn)) string {
	l := kit.Must(net.Listen("tcp", loopback(FreePort(t))))(t)

	Serve(t, l, func(client net.Conn) {
		defer client.Close()
		if server, err := net.Dial("tcp", target); err == nil {
			defer server.Close()
			forward(client.(*net.TCPConn), server.(*net.TCPConn))
		}
	})
	return l.Addr().String()
}

func copyLate(to, from *net.TCPConn, delay time.Duration) {
	type packet struct {
		data []byte
		err  error
		due  time.Time
	}
	packets := make(chan packet, 256)
	go func() {
		defer close(packets)
		for err := error(nil); err == nil; {
			var n int
			buffer := make([]byte, 64<<10)
			n, err = from.Read(buffer)
			packets <- packet{buffer[:n], err, time.Now().Add(delay)}
		}
	}()

	for p := range packets {
		time.Sleep(time.Until(p.due))
		switch p.err {
		case nil:
			if _, err := to.Write(p.data); err != nil {
				time.AfterFunc(2*delay, func() { from.Close() })
			}
		case io.EOF:
			_ = to.CloseWrite() // it may be closed
		default:
			_ = to.SetLinger(0)
			to.Close()
		}
	}
}
