// SPDX-License-Identifier: Apache-2.0

package requests

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"sync"
	"time"
)

const host = "app.curfew.test"

// answer is what the client has got.
type answer struct {
	hints  string
	status int
	arrival
	trailer string
}

// client plays the client's part of a script. The caller closes the connection, and then waits for sending.
type client struct {
	*play
	answer
	sending            sync.WaitGroup
	invited, answered  context.Context
	invite, onAnswered func()
}

func newClient(p *play) *client {
	c := &client{play: p}
	c.answered, c.onAnswered = context.WithCancel(context.Background())
	c.invited, c.invite = context.WithCancel(c.answered)
	return c
}

func (c *client) sendBody(w io.Writer, m message) error {
	if c.patient {
		select {
		case <-c.invited.Done():
		case <-time.After(100 * time.Millisecond):
		}
	}
	return m.writeBody(w, func() {
		if c.pauses {
			<-c.answered.Done()
		}
	})
}

func (c *client) interim(status int, h textproto.MIMEHeader) error {
	if status == http.StatusContinue {
		c.invite()
	} else {
		c.answer.hints += fmt.Sprint(status, h["Link"])
	}
	return nil
}

func (c *client) final(r *http.Response) {
	c.onAnswered()
	if r.StatusCode == http.StatusNotModified {
		r.Header.Del("Content-Type") // it has no meaning here, and net/http removes it
	}
	c.answer.status, c.arrival = r.StatusCode, receive(r.Header, r.Body)
	c.trailer = r.Trailer.Get("Sum")
}

func (c *client) http1(conn net.Conn) {
	c.sending.Go(func() {
		start := fmt.Sprintf("%s %s HTTP/1.1\r\nHost: %s\r\n", c.method, c.path, host)
		if c.expect {
			start += "Expect: 100-continue\r\n"
		}
		fmt.Fprint(conn, start, c.request.header())
		_ = c.sendBody(conn, c.request) // the answer counts
		if c.request.cut {
			_ = conn.(interface{ CloseWrite() error }).CloseWrite()
		}
	})
	for in := bufio.NewReader(conn); ; {
		r, err := http.ReadResponse(in, &http.Request{Method: c.method})
		if err != nil {
			return
		}
		if r.StatusCode >= http.StatusOK {
			c.final(r)
			return
		}
		_ = c.interim(r.StatusCode, textproto.MIMEHeader(r.Header))
	}
}

func (c *client) http2(conn net.Conn) {
	transport := &http.Transport{Protocols: new(http.Protocols), DisableCompression: true,
		DialTLSContext: func(context.Context, string, string) (net.Conn, error) { return conn.(*tls.Conn), nil }}
	transport.Protocols.SetHTTP2(true)
	ctx := httptrace.WithClientTrace(context.Background(), &httptrace.ClientTrace{Got1xxResponse: c.interim})
	r, _ := http.NewRequestWithContext(ctx, c.method, "https://"+host+c.path, nil) // all are valid
	m := c.request
	r.Header = m.fields()
	if m.bare {
		r.Header["User-Agent"] = nil
	}
	if c.expect {
		r.Header.Set("Expect", "100-continue")
	}
	if m.trailer {
		r.Trailer = http.Header{"Sum": {"7"}}
	}
	if m.framing == byLength {
		r.ContentLength = int64(m.size)
	}
	if m.size > 0 || m.framing == byChunks {
		body, w := io.Pipe()
		r.Body, m.framing = body, byClose
		c.sending.Go(func() { w.CloseWithError(c.sendBody(w, m)) })
	}
	if response, err := transport.RoundTrip(r); err == nil {
		c.final(response)
	}
}
