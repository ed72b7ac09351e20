// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// maxPlainRequest is the maximum length of the header of a request without TLS.
const maxPlainRequest = 64 << 10

// startsHTTP reports whether the first byte of a client begins a method of HTTP. TLS begins with 22, and PostgreSQL
// with 0.
func startsHTTP(first byte) bool { return 'A' <= first && first <= 'Z' }

// redirect answers a request without TLS with its https address, unless it is a health check. Then it closes the
// connection. After an error, the caller must close it.
func (c *conn) redirect(in *recordConn, b *binding) error {
	r, err := http.ReadRequest(bufio.NewReader(io.LimitReader(in, maxPlainRequest)))
	in.release()
	if err != nil {
		return in.refusal(errors.New("neither TLS nor HTTP")) // the error can quote a whole header
	}
	answer := "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\nthis port requires https://\n"
	if check := c.proxy.checkAnswer(r); check != "" && b.kind == shared && !c.proxy.IsApplication(r.Host) {
		answer = check
	} else if host, known := c.proxy.publicHost(r.Host, b); known && strings.HasPrefix(r.RequestURI, "/") {
		answer = fmt.Sprintf("HTTP/1.1 308 Permanent Redirect\r\nLocation: https://%s%s\r\n"+
			"Content-Length: 0\r\nConnection: close\r\n\r\n", host, r.RequestURI)
	} else {
		err = session.Refuse(session.ReasonHandshake, errors.New("HTTP without TLS"))
	}
	c.setDeadline(time.Now().Add(lingerTimeout))
	if c.sock.send([]byte(answer)) == nil && c.client.CloseWrite() == nil {
		linger(c.sock)
	}
	if err == nil {
		c.close()
		c.leave()
	}
	return err
}

// publicHost returns a Host header in its usual form, and whether a listener serves that host.
func (p *Proxy) publicHost(header string, b *binding) (host string, known bool) {
	u := url.URL{Host: strings.Map(asciiLower, header)}
	name := u.Hostname()
	if host = name; strings.Contains(name, ":") {
		host = "[" + name + "]"
	}
	if port, err := strconv.ParseUint(u.Port(), 10, 16); err == nil {
		host = net.JoinHostPort(name, strconv.Itoa(int(port)))
	}
	switch {
	case name == "":
		return "", false
	case b.kind != shared:
		return host, name == b.service.Application.Host
	case p.routes.Load().hosts[name] != nil:
		return host, true
	}
	gateway, err := url.Parse(p.cfg.Agent.URL())
	return host, err == nil && name == strings.Map(asciiLower, gateway.Hostname())
}
