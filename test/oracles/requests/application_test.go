// SPDX-License-Identifier: Apache-2.0

package requests

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

// arrival is what one end has got of a message.
type arrival struct {
	fields   string
	size     int
	damaged  bool
	complete bool
}

func (a *arrival) Write(p []byte) (int, error) {
	a.damaged = a.damaged || !bytes.HasPrefix(payload[a.size:], p)
	a.size += len(p)
	return len(p), nil
}

func receive(h http.Header, body io.Reader) arrival {
	a := arrival{fields: fieldsOf(h)}
	_, err := io.Copy(&a, body)
	a.complete = err == nil
	return a
}

// play is one run of a script.
type play struct {
	script
	path    string
	began   chan struct{} // closed when the application has the header
	arrived chan arrival  // gets what it has read
}

// application plays the server's part of scripts.
type application struct {
	addr  string
	plays sync.Map // by path
}

func startApplication(t *testing.T) *application {
	l := kit.Must(net.Listen("tcp", "127.0.0.1:0"))(t)
	a := &application{addr: l.Addr().String()}
	var work sync.WaitGroup
	t.Cleanup(work.Wait)
	t.Cleanup(func() { l.Close() })
	work.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			work.Go(func() { a.serve(c.(*net.TCPConn)) })
		}
	})
	return a
}

func (a *application) serve(c *net.TCPConn) {
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(2 * *patience)) // it is open
	r, err := http.ReadRequest(bufio.NewReader(c))
	if err != nil {
		return
	}
	if found, ok := a.plays.LoadAndDelete(r.URL.Path); ok {
		p := found.(*play)
		close(p.began)
		p.arrived <- p.answer(c, r)
	}
}

// answer ignores the errors of writes: the client's result shows them.
func (s script) answer(c *net.TCPConn, r *http.Request) (got arrival) {
	readIf := func(now timing) {
		if s.timing == now {
			got = receive(r.Header, r.Body)
		}
	}
	if s.consent && r.Header.Get("Expect") != "" {
		fmt.Fprint(c, "HTTP/1.1 100 Continue\r\n\r\n")
	}
	for i := range s.hints {
		fmt.Fprintf(c, "HTTP/1.1 103 Early Hints\r\nLink: </%d>\r\n\r\n", i)
	}
	readIf(afterBody)
	if s.timing == never || s.timing == afterBody && !got.complete {
		return got
	}
	fmt.Fprintf(c, "HTTP/1.1 %d Status\r\n%s", s.status, s.response.header())
	readIf(aroundBody)
	if s.hasBody() {
		_ = s.response.writeBody(c, func() {})
	}
	if s.response.framing == byClose && s.response.cut {
		_ = c.SetLinger(0)
	} else if s.response.framing == byClose {
		_ = c.CloseWrite()
	}
	readIf(beforeBody)
	return got
}
