// SPDX-License-Identifier: Apache-2.0

// Package wiretest drives protocol trackers and handlers in tests.
package wiretest

import (
	"bytes"
	"crypto/tls"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// Relay calls a Tracker as the proxy does.
type Relay struct {
	wire.Tracker
	ToServer, ToClient []byte
	Use                wire.Use // the greatest so far
	Err                error

	fromClient, fromServer []byte
}

// Send gives the Tracker a turn: ">" and bytes of the client, or "<" and bytes of the server, in pieces of a size.
func (r *Relay) Send(turn string, size int) {
	for piece := range slices.Chunk([]byte(turn[1:]), size) {
		if turn[0] == '>' {
			r.fromClient = append(r.fromClient, piece...)
		} else {
			r.fromServer = r.offer(r.FromServer, append(r.fromServer, piece...), &r.ToClient)
		}
		r.fromClient = r.offer(r.FromClient, r.fromClient, &r.ToServer)
	}
}

func (r *Relay) offer(step func([]byte) wire.Step, p []byte, to *[]byte) []byte {
	for len(p) > 0 && r.Err == nil {
		s := step(slices.Clip(p))
		*to = append(append(*to, p[:s.Pass]...), s.Send...)
		r.ToClient = append(r.ToClient, s.Reply...)
		if p, r.Use, r.Err = p[s.Pass+s.Drop:], max(r.Use, s.Use), s.Err; s.Wait || s.Pass+s.Drop == 0 {
			break
		}
	}
	return p
}

// Case is a conversation, and what a Tracker must say after it.
type Case struct {
	Turns   []string // see Relay.Send
	State   wire.State
	Running int
	Use     wire.Use // of the last turn
	Held    string   // bytes of the client that have not gone on
}

// Run checks cases, with pieces of many sizes. All bytes must go on unchanged.
func Run(t *testing.T, newTracker func() wire.Tracker, cases map[string]Case) {
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			for _, size := range []int{1, 2, 3, 7, 1 << 20} {
				r, sent := &Relay{Tracker: newTracker()}, map[byte]string{}
				for _, turn := range c.Turns {
					r.Use = wire.KeepAlive
					r.Send(turn, size)
					sent[turn[0]] += turn[1:]
				}
				if n, _ := r.Running(); r.Err != nil || r.State() != c.State || n != c.Running || r.Use != c.Use {
					t.Fatalf("pieces of %d: state %d, running %d, use %d, %v; want %d, %d, %d",
						size, r.State(), n, r.Use, r.Err, c.State, c.Running, c.Use)
				}
				if string(r.ToServer)+c.Held != sent['>'] || string(r.ToClient) != sent['<'] {
					t.Fatalf("pieces of %d: the server gets %q, and the client %q", size, r.ToServer, r.ToClient)
				}
			}
		})
	}
}

// Fuzz checks that a Tracker survives any conversation, with a short goodbye and a cancel for all that runs.
func Fuzz(f *testing.F, newTracker func() wire.Tracker, seeds map[string]Case) {
	const separator = "\xf0\xf1"
	for _, c := range seeds {
		var joined []byte
		for _, turn := range c.Turns {
			joined = append(append(joined, turn...), separator...)
		}
		f.Add(joined, uint8(5))
	}
	f.Fuzz(func(t *testing.T, turns []byte, size uint8) {
		r := &Relay{Tracker: newTracker()}
		for turn := range bytes.SplitSeq(turns, []byte(separator)) {
			if len(turn) > 0 {
				r.Send(string(turn), int(size)+1)
			}
			if n, cancel := r.Running(); n < 0 || n > 0 && cancel == nil {
				t.Fatalf("%d statements run without a cancel", n)
			}
			if message := r.Goodbye(wire.Notice{Hint: "h"}); len(message) > 40 {
				t.Fatalf("a disconnect message of %d bytes", len(message))
			}
		}
	})
}

// NoAllocations checks that a request and its response allocate nothing.
func NoAllocations(t *testing.T, tracker wire.Tracker, request, response string) {
	up, down := []byte(request), []byte(response)
	n := testing.AllocsPerRun(100, func() {
		if tracker.FromClient(up).Pass != len(up) || tracker.FromServer(down).Pass != len(down) {
			t.Fatal("not all bytes pass")
		}
	})
	if n > 0 {
		t.Errorf("%v allocations", n)
	}
}

// Conn is a wire.Conn whose peer sends fixed bytes, and then ends its stream. StartTLS only writes "<TLS>".
type Conn struct {
	net.Conn          // nil
	In       []string // arrives one piece after the other
	Out      string

	unread []byte
}

// Peek implements wire.Stream.
func (c *Conn) Peek(n int) ([]byte, error) {
	for ; len(c.unread) < n; c.In = c.In[1:] {
		if len(c.In) == 0 {
			return nil, io.EOF
		}
		c.unread = append(c.unread, c.In[0]...)
	}
	return slices.Clip(c.unread), nil
}

// Discard implements wire.Stream.
func (c *Conn) Discard(n int) { c.unread = c.unread[n:] }

func (c *Conn) Write(p []byte) (int, error) { c.Out += string(p); return len(p), nil }

// StartTLS implements wire.Conn.
func (c *Conn) StartTLS() (tls.ConnectionState, error) {
	c.Out += "<TLS>"
	return tls.ConnectionState{}, nil
}

// Present implements wire.Conn.
func (*Conn) Present(func() *tls.Certificate) {}

// SetDeadline implements net.Conn.
func (*Conn) SetDeadline(time.Time) error { return nil }

// Close implements net.Conn.
func (*Conn) Close() error { return nil }

// Setup returns a Setup with a live session.
func Setup(client, server *Conn, serverTLS bool) *wire.Setup {
	return &wire.Setup{Client: client, ServerTLS: serverTLS, Proxy: &Proxy{
		OnDial: func() (wire.Conn, error) { return server, nil }, OnAdmit: func(wire.Conn) error { return nil }}}
}

// Proxy is the wire.Proxy of Setup.
type Proxy struct {
	OnDial    func() (wire.Conn, error)
	OnAdmit   func(wire.Conn) error
	OnAccount func(asked string) (*wire.Account, error)
	Ended     error // what Alive returns
}

// ProxyOf returns the Proxy of a result of Setup, for a test to change.
func ProxyOf(s *wire.Setup) *Proxy { return s.Proxy.(*Proxy) }

func (p *Proxy) Dial() (wire.Conn, error)                    { return p.OnDial() }
func (p *Proxy) Admit(server wire.Conn) error                { return p.OnAdmit(server) }
func (p *Proxy) Alive() error                                { return p.Ended }
func (p *Proxy) Account(asked string) (*wire.Account, error) { return p.OnAccount(asked) }
func (*Proxy) KeepWaiting() (bool, error)                    { return false, nil }
func (*Proxy) FellBack()                                     {}
