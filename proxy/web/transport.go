// SPDX-License-Identifier: Apache-2.0

package web

import (
	"bytes"
	"io"
	"net/http"
	"sync"
)

// transport sends a request over an upstream connection of the browser's connection.
type transport struct{}

// RoundTrip implements http.RoundTripper. If the application has closed an idle connection at the wrong moment, it
// repeats the request on a new one, where that is safe.
func (transport) RoundTrip(r *http.Request) (*http.Response, error) {
	c, out, upload := connOf(r), *r, &userOf(r).upload
	body, held, err := holdBody(r)
	if err != nil {
		return nil, err
	}
	c.uploading.Store(!held && !c.http2())
	out.Close = !held || !harmlessIfUnread(r.Method, body)
	// A body that is not held cannot be sent twice. An earlier one that was not read could turn ETE into DELETE.
	for fresh := !held || !isUsual(r.Method); ; fresh = true {
		up, err := c.upstreams.get(r.Context(), fresh)
		if err != nil {
			return nil, err
		}
		attempt, m := out, c.meter(r)
		if body != nil {
			attempt.Body = io.NopCloser(bytes.NewReader(body))
		} else if !held {
			upload.sendOver(r, up.socket, m)
			attempt.Body = upload
		}
		resp, again, err := up.send(&attempt, m)
		if !held {
			upload.endWait(resp)
		}
		if err == nil {
			resp.Body = c.upstreams.bodyOf(resp, up, m)
			return resp, nil
		}
		c.upstreams.put(up, false)
		if !again || r.Context().Err() != nil {
			return nil, err
		}
	}
}

// send sends a request. After an error, it closes the connection, and reports whether the request can be sent again.
func (up *upstream) send(r *http.Request, m *meter) (_ *http.Response, again bool, err error) {
	receipt, checks := up.socket.Conn.(Receipt)
	reused, safe := !up.idleSince.IsZero(), isSafe(r.Method)
	if checks && reused && !safe {
		receipt.Mark()
	}
	up.socket.begin(r)
	done := m.await()
	resp, err := up.RoundTrip(r)
	done(err == nil)
	if err == nil {
		return resp, false, nil
	}
	up.Close()
	missed := !up.socket.written.Load() || !up.socket.answered.Load() && (safe || checks && receipt.Undelivered())
	return nil, reused && missed, err
}

// isSafe reports whether a request may arrive twice (RFC 9110, section 9.2.1).
func isSafe(method string) bool {
	return method == http.MethodGet || method == http.MethodHead || method == http.MethodOptions
}

func isUsual(method string) bool {
	return isSafe(method) || method == http.MethodPost || method == http.MethodPut || method == http.MethodPatch ||
		method == http.MethodDelete
}

// bodyOf returns the body of a response. Closing it gives the connection back.
func (p *pool) bodyOf(resp *http.Response, up *upstream, m *meter) io.ReadCloser {
	if socket, ok := resp.Body.(io.ReadWriteCloser); ok && resp.StatusCode == http.StatusSwitchingProtocols {
		if userOf(resp.Request).cluster != nil {
			return newClusterStream(socket, resp.Header, m)
		}
		return newWebsocket(socket, m)
	}
	// An application that refuses a request has often not read its body.
	reusable := resp.Request.Body == nil || resp.StatusCode < http.StatusBadRequest
	return &responseBody{ReadCloser: resp.Body, moved: m.download(resp), done: func() { p.put(up, reusable) }}
}

type responseBody struct {
	io.ReadCloser
	moved func(n int)
	done  func()
	once  sync.Once
}

func (b *responseBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if n > 0 {
		b.moved(n)
	}
	return n, err
}

func (b *responseBody) Close() error {
	defer b.once.Do(b.done)
	return b.ReadCloser.Close()
}
