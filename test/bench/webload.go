// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
)

// webBody is the body of each POST: about 1 KiB of JSON.
var webBody = `{"text": "` + strings.Repeat("some words, ", 84) + `"}`

// webLoad is one kind of load. With HTTP/1.1, each of the requests at a time has its own connection. With HTTP/2, they
// share one, as in a browser.
type webLoad struct {
	method, protocol string
	atOnce           int
}

func (l webLoad) name(what string) string {
	return fmt.Sprintf("%s, %s %s, %d at once", what, l.protocol, l.method, l.atOnce)
}

func webLoads() (list []webLoad) {
	for _, protocol := range []string{"http/1.1", "h2"} {
		for _, method := range []string{http.MethodGet, http.MethodPost} {
			list = append(list, webLoad{method, protocol, 1}, webLoad{method, protocol, 32})
		}
	}
	return list
}

func webMetrics() (list []metric) {
	for _, m := range []metric{{name: "requests/s", more: true, goal: 1}, {name: "CPU us/request"},
		{name: "median us/request"}, {name: "p99 us/request"}} {
		for _, l := range webLoads() {
			list = append(list, metric{name: l.name(m.name), more: m.more, goal: m.goal})
		}
	}
	return list
}

// webConn is a browser's connection.
type webConn struct {
	conn         *tls.Conn
	host, cookie string
	requests     map[string]string // of HTTP/1.1, by method
	in           *bufio.Reader     // for HTTP/1.1
	h2           *http.ClientConn  // for HTTP/2
}

func (t *trial) openWeb(protocol string) (*webConn, error) {
	config := t.pki.clientConfig()
	config.ServerName, config.Certificates, config.NextProtos = webHost, nil, []string{protocol}
	config.InsecureSkipVerify = true // the certificate is for another name
	conn, err := tls.DialWithDialer(&net.Dialer{Timeout: 10 * time.Second}, "tcp", t.addr, config)
	if err != nil {
		return nil, err
	}
	w := &webConn{conn: conn, in: bufio.NewReader(conn), host: webAuthority(t.addr), cookie: t.cookie}
	w.requests = webRequests(w.host, w.cookie)
	if err = conn.SetDeadline(time.Now().Add(time.Minute)); err == nil && protocol == "h2" {
		transport := &http.Transport{ForceAttemptHTTP2: true, DisableCompression: true,
			DialTLSContext: func(context.Context, string, string) (net.Conn, error) { return conn, nil }}
		w.h2, err = transport.NewClientConn(context.Background(), "https", t.addr)
	}
	return w, err
}

// webAuthority returns the application's host, with the port of an address.
func webAuthority(addr string) string { return webHost + ":" + portOf(addr) }

// webRequests returns the requests of HTTP/1.1, by method.
func webRequests(host, cookie string) map[string]string {
	header := " /page?a=1 HTTP/1.1\r\nHost: " + host + "\r\nCookie: " + cookie + "\r\nAccept: text/html\r\n"
	return map[string]string{
		http.MethodGet:  "GET" + header + "\r\n",
		http.MethodPost: fmt.Sprintf("POST%sContent-Length: %d\r\n\r\n%s", header, len(webBody), webBody),
	}
}

func (w *webConn) roundTrip(method string) (*http.Response, error) {
	if w.h2 == nil {
		if _, err := io.WriteString(w.conn, w.requests[method]); err != nil {
			return nil, err
		}
		return http.ReadResponse(w.in, nil)
	}
	var body io.Reader
	if method == http.MethodPost {
		body = strings.NewReader(webBody)
	}
	r, err := http.NewRequest(method, "https://"+w.host+"/page?a=1", body)
	if err != nil {
		return nil, err
	}
	r.Header = http.Header{"Cookie": {w.cookie}, "Accept": {"text/html"}}
	return w.h2.RoundTrip(r)
}

// ask sends a request, and checks the answer.
func (w *webConn) ask(method string) error {
	r, err := w.roundTrip(method)
	if err != nil {
		return err
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err == nil && (string(body) != webAnswer || (w.h2 != nil) != (r.ProtoMajor == 2)) {
		err = fmt.Errorf("%s %s: %.100q", r.Proto, r.Status, body)
	}
	return err
}

// takeWeb measures all kinds of load.
func takeWeb(t *trial) error {
	for _, kind := range webLoads() {
		if err := kind.take(t, t.sizes.requests/6); err != nil {
			return fmt.Errorf("%s: %w", kind.name("requests"), err)
		}
	}
	return nil
}

func (l webLoad) take(t *trial, requests int) (err error) {
	conns := make([]*webConn, l.atOnce)
	for i := range conns {
		if i > 0 && l.protocol == "h2" {
			conns[i] = conns[0]
			continue
		}
		if conns[i], err = t.openWeb(l.protocol); err != nil {
			return err
		}
		defer conns[i].conn.Close()
	}
	if _, err := askAll(conns, l.method, 1); err != nil { // opens the upstream connections
		return err
	}
	var all []time.Duration
	took, err := t.costOf(func() (err error) {
		all, err = askAll(conns, l.method, max(1, requests/l.atOnce))
		return err
	})
	if err != nil {
		return err
	}
	slices.Sort(all)
	t.values[l.name("requests/s")] = float64(len(all)) / took.wall.Seconds()
	t.values[l.name("CPU us/request")] = perUnit(took.cpu, len(all))
	t.values[l.name("median us/request")] = perUnit(all[len(all)/2], 1)
	t.values[l.name("p99 us/request")] = perUnit(all[len(all)*99/100], 1)
	return nil
}

// askAll sends n requests in a row for each element of conns, and returns how long each took.
func askAll(conns []*webConn, method string, n int) ([]time.Duration, error) {
	each := make([][]time.Duration, len(conns))
	var g errgroup.Group
	for i, conn := range conns {
		g.Go(func() error {
			for range n {
				start := time.Now()
				if err := conn.ask(method); err != nil {
					return err
				}
				each[i] = append(each[i], time.Since(start))
			}
			return nil
		})
	}
	err := g.Wait()
	return slices.Concat(each...), err
}
