// SPDX-License-Identifier: Apache-2.0

package web

import (
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/proxy/protocol/heartbeat"
)

// spdyUpgrade is the protocol of exec, attach and port-forward for clients that use no websocket.
const spdyUpgrade = "SPDY/3.1"

// isWatch reports whether a request to an API server opens a stream of events or log lines. Programs repeat those by
// themselves.
func isWatch(r *http.Request) bool {
	query := r.URL.Query()
	isSet := func(name string) bool { // as Kubernetes reads it
		return query.Has(name) && query.Get(name) != "0" && !strings.EqualFold(query.Get(name), "false")
	}
	return r.Method == http.MethodGet && (isSet("watch") || isSet("follow"))
}

// clusterStream is the API server's side of exec, attach or port-forward. What the client sends is activity, and so is
// a download. Pings are not, and neither are the heartbeats of a program behind a port-forward.
type clusterStream struct {
	io.ReadWriteCloser
	meter *meter
	began time.Time

	sent       streamFrames // only Write uses these two
	heartbeats heartbeat.Detector

	received streamFrames // only Read uses these two
	download heartbeat.Transfer
}

// newClusterStream takes the header of the response that has changed the protocol.
func newClusterStream(socket io.ReadWriteCloser, h http.Header, m *meter) *clusterStream {
	f := streamFrames{
		inWebsocket: strings.EqualFold(h.Get("Upgrade"), "websocket"),
		isSPDY:      h.Get("Upgrade") == spdyUpgrade || strings.HasPrefix(h.Get("Sec-Websocket-Protocol"), spdyUpgrade),
		websocket:   frames{header: true},
	}

	s := &clusterStream{ReadWriteCloser: socket, meter: m, began: time.Now(), sent: f, received: f}
	s.heartbeats.NoReceipts = true
	s.download.Rate = downloadRate
	s.download.Restart(0)
	return s
}

func (s *clusterStream) Read(p []byte) (int, error) {
	n, err := s.ReadWriteCloser.Read(p)
	if s.meter.upstream {
		s.meter.note(s.received.follow(p[:n]) > 0)
	} else {
		s.meter.note(s.meter.client && s.download.Add(time.Since(s.began), n))
	}
	return n, err
}

func (s *clusterStream) Write(p []byte) (int, error) {
	if n := s.sent.follow(p); n > 0 && s.meter.client {
		s.meter.note(!s.sent.isSPDY || !s.heartbeats.FromClient(time.Since(s.began), n))
	}
	return s.ReadWriteCloser.Write(p)
}

// streamFrames follows one direction of a websocket, of SPDY, or of SPDY within a websocket.
type streamFrames struct {
	inWebsocket, isSPDY bool
	websocket           frames

	head [8]byte // of the present SPDY frame (SPDY 3.1, section 2.2)
	have int
	left int // bytes of that frame after its head
}

// follow takes the next bytes, and returns how many of them are payload. Pings have none.
func (f *streamFrames) follow(p []byte) (payload int) {
	if !f.inWebsocket {
		return f.followSPDY(messagePart{data: p})
	}

	f.websocket.followParts(p, func(part messagePart) {
		if f.isSPDY {
			payload += f.followSPDY(part)
		} else {
			payload += len(part.data)
		}
	})
	return payload
}

func (f *streamFrames) followSPDY(part messagePart) (payload int) {
	const controlBit = 0x80

	for i := 0; i < len(part.data); {
		if f.left > 0 {
			n := min(f.left, len(part.data)-i)
			f.left -= n
			i += n
			if f.head[0]&controlBit == 0 {
				payload += n
			}
			continue
		}

		f.head[f.have] = part.byteAt(i)
		f.have++
		i++
		if f.have == len(f.head) {
			f.left = int(f.head[5])<<16 | int(f.head[6])<<8 | int(f.head[7])
			f.have = 0
		}
	}
	return payload
}
