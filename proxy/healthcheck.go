// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"bufio"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"syscall"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy/protocol/proxyheader"
)

// errCheck ends a connection that has closed before it asked for anything, as health checks do. See Refused.IsCheck.
var errCheck = session.Refuse(session.ReasonClientClosed, nil)

// IsCheck reports whether the client has closed before it showed a key or sent a request. Health checks do that.
func (r Refused) IsCheck() bool { return r.Reason == session.ReasonClientClosed && r.Session == nil }

// checkWait returns how long the refusal of a silent stranger waits. A health check closes by itself in this time.
// Other clients also close once they are refused, so the two cannot be told apart later.
func (c *conn) checkWait() time.Duration {
	if c.unnamed() { // hardly a person, and a busy balancer can be slow
		return c.proxy.cfg.Limits.Handshake
	}
	return time.Second
}

// isClose reports whether an error of a read or a write means that the peer has closed, with FIN or RST.
func isClose(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// unlessCheck returns the refusal of a client that has completed TLS without a certificate, or errCheck.
func (s *startup) unlessCheck(refusal error) error {
	s.setDeadline(time.Now().Add(s.checkWait()))
	if _, err := s.toClient.Peek(1); isClose(err) {
		return errCheck
	}
	return refusal
}

// refusePlain returns the refusal of a client of a listener without TLS, or errCheck.
func (c *conn) refusePlain(refusal error) error {
	c.setDeadline(time.Now().Add(c.checkWait()))
	first, n, err := c.sock.receive(nil)
	if isClose(err) {
		return errCheck
	} else if err != nil {
		return refusal
	}
	defer first.free()
	if c.via == nil && proxyheader.Begins(first.mem[:n]) {
		return errUntrusted
	}
	return refusal
}

// checkAnswer returns the HTTP response to a health check, or "" if r is none.
func (p *Proxy) checkAnswer(r *http.Request) string {
	status, text := p.cfg.Agent.HealthCheck(r)
	if status == 0 {
		return ""
	}
	return textAnswer(r, status, text)
}

// textAnswer returns a last response with one line of text.
func textAnswer(r *http.Request, status int, text string) string {
	head := fmt.Sprintf("HTTP/1.1 %d %s\r\nContent-Type: text/plain\r\nContent-Length: %d\r\n"+
		"Cache-Control: no-store\r\nConnection: close\r\n\r\n", status, http.StatusText(status), len(text)+1)
	if r.Method == http.MethodHead {
		return head
	}
	return head + text + "\n"
}

// serveUnnamed answers one HTTPS request of a balancer that names no client, and closes the connection. It refuses all
// but health checks of the gateway. After an error, the caller must close the connection.
func (c *conn) serveUnnamed(conn *tls.Conn, in *recordConn) error {
	r, err := http.ReadRequest(bufio.NewReader(io.LimitReader(conn, maxPlainRequest)))
	in.release()
	if isClose(err) {
		return errCheck
	} else if err != nil {
		return errUnnamed
	}
	answer := ""
	if c.service == nil {
		answer = c.proxy.checkAnswer(r)
	}
	if answer == "" {
		answer, err = textAnswer(r, http.StatusForbidden, describe(c.refusal(errUnnamed)).Message), errUnnamed
	}
	c.setDeadline(time.Now().Add(lingerTimeout))
	if _, werr := io.WriteString(conn, answer); werr == nil && conn.CloseWrite() == nil && c.client.CloseWrite() == nil {
		linger(c.sock)
	}
	if err == nil {
		c.close()
		c.leave()
	}
	return err
}
