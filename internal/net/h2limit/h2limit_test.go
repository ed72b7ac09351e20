// SPDX-License-Identifier: Apache-2.0

package h2limit

import (
	"bytes"
	"errors"
	"io"
	"net"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
)

// script is a connection with fixed input.
type script struct {
	net.Conn
	in     io.Reader
	closed bool
}

func (s script) SetReadDeadline(time.Time) error {
	if s.closed {
		return net.ErrClosed
	}
	return nil
}

func (s script) Read(p []byte) (int, error) { return s.in.Read(p) }
func (script) Write(p []byte) (int, error)  { return len(p), nil }

func headers(f *http2.Framer, stream uint32, end bool) {
	_ = f.WriteHeaders(http2.HeadersFrameParam{StreamID: stream, BlockFragment: []byte("x"), EndStream: end})
}

func TestNewStreamWaitsForRoom(t *testing.T) {
	type both struct {
		conn           *Conn
		client, server *http2.Framer
	}
	for name, tc := range map[string]struct {
		event func(both)
		room  bool
	}{
		"a handler starts":   {func(b both) { b.conn.Begin() }, true},
		"an answer begins":   {func(b both) { headers(b.server, 1, false) }, false},
		"an empty answer":    {func(b both) { headers(b.server, 1, true) }, true},
		"an answer ends":     {func(b both) { _ = b.server.WriteData(1, true, []byte("x")) }, true},
		"the server resets":  {func(b both) { _ = b.server.WriteRSTStream(1, 0) }, true},
		"the client resets":  {func(b both) { _ = b.client.WriteRSTStream(1, 0) }, true},
		"the request ends":   {func(b both) { headers(b.client, 1, true) }, false},
		"the server goes on": {func(b both) { _ = b.server.WriteSettingsAck() }, false},
		"the server leaves":  {func(b both) { _ = b.server.WriteGoAway(1, 0, nil) }, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				in := bytes.NewBufferString(http2.ClientPreface)
				c := New(script{in: iotest.HalfReader(in)})
				b := both{c, http2.NewFramer(in, nil), http2.NewFramer(c, nil)}
				for i := range uint32(maxUnserved) {
					headers(b.client, 2*i+1, false)
				}
				if _, err := io.ReadAll(c); err != nil {
					t.Fatal(err)
				}
				tc.event(b)
				headers(b.client, 101, false)
				if _, err := io.ReadAll(c); (err == nil) != tc.room {
					t.Errorf("the new stream: %v", err)
				}
			})
		})
	}
}

// An eviction or a kill closes the socket below TLS. The streams must not stay in memory after that.
func TestWaitEndsWithTheSocket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := bytes.NewBufferString(http2.ClientPreface)
		for i := range uint32(maxUnserved + 1) {
			headers(http2.NewFramer(in, nil), 2*i+1, false)
		}
		began := time.Now()
		if _, err := io.ReadAll(New(script{in: in, closed: true})); err == nil || time.Since(began) > closedPoll {
			t.Errorf("after %s: %v", time.Since(began), err)
		}
	})
}

func FuzzBytesPassUnchanged(f *testing.F) {
	f.Add([]byte(http2.ClientPreface + "\x00\x00\x01\x01\x04\x00\x00\x00\x01x"))
	f.Fuzz(func(t *testing.T, data []byte) {
		c := New(script{in: bytes.NewReader(data)})
		c.patience = 0
		got, err := io.ReadAll(c)
		if !bytes.HasPrefix(data, got) || len(got) < len(data) && !errors.Is(err, errUnserved) {
			t.Errorf("read %q, %v", got, err)
		}
		if n, err := c.Write(data); n != len(data) || err != nil {
			t.Errorf("wrote %d bytes: %v", n, err)
		}
	})
}
