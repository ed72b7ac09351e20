// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/coder/websocket"

	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// These name the demo's web application. The demo dials the gateway itself, so nothing looks the host up.
const (
	webService = "clock"
	webHost    = "clock.localhost"
)

// webApp is an ordinary web application, which knows nothing of Curfew. It sends the time over a websocket.
type webApp struct{ listener net.Listener }

// newWebApp listens on an address of a host. host can be nil for this host.
func newWebApp(host *network.Host, addr string) (*webApp, error) {
	l, err := listen(host, addr)
	if err != nil {
		return nil, fmt.Errorf("web application: %w", err)
	}
	return &webApp{listener: l}, nil
}

// service returns the application's entry under "services" in the configuration of an agent.
func (a *webApp) service(allow string) string {
	return fmt.Sprintf("  - {name: %s, protocol: http, host: %s, upstream: %q, allow: '%s'}\n",
		webService, webHost, a.listener.Addr(), allow)
}

// run serves until ctx is done.
func (a *webApp) run(ctx context.Context) error {
	server := &http.Server{Handler: http.HandlerFunc(sendTime), ReadHeaderTimeout: timeout}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })() // ends Serve

	if err := server.Serve(a.listener); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("web application: %w", err)
	}
	return nil
}

// sendTime sends a message every second, until the websocket ends.
func sendTime(w http.ResponseWriter, r *http.Request) {
	conn, err := websocket.Accept(w, r, nil)
	if err != nil {
		return // Accept has answered
	}
	defer func() { _ = conn.CloseNow() }() // it has ended

	ctx := conn.CloseRead(r.Context())
	for {
		message := fmt.Sprintf("hello %s, it is %s", r.Header.Get("X-Curfew-User"), time.Now().Format(time.TimeOnly))
		if err := conn.Write(ctx, websocket.MessageText, []byte(message)); err != nil {
			return
		}

		if !wait.For(ctx, time.Second) {
			return
		}
	}
}

// webClient is the user's end of a websocket.
type webClient struct {
	conn  *websocket.Conn
	first string // message
}

// openWebsocket opens a websocket to the application with the key of a session, and reads the first message. dial
// connects to a gateway.
func openWebsocket(ctx context.Context, config *tls.Config, dial func() (net.Conn, error)) (*webClient, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	transport := &http.Transport{
		TLSClientConfig: config,
		DialContext:     func(context.Context, string, string) (net.Conn, error) { return dial() },
	}
	defer transport.CloseIdleConnections()

	options := &websocket.DialOptions{HTTPClient: &http.Client{Transport: transport}}
	conn, _, err := websocket.Dial(ctx, "wss://"+webHost, options)
	if err != nil {
		return nil, fmt.Errorf("open a websocket: %w", err)
	}

	_, first, err := conn.Read(ctx)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("read from the websocket: %w", err), conn.CloseNow())
	}
	return &webClient{conn: conn, first: string(first)}, nil
}

// close frees the websocket, which has usually ended already.
func (c *webClient) close() { _ = c.conn.CloseNow() }

// showClose reads a websocket to its end, and prints its close frame.
func (p *player) showClose(ctx context.Context, r *Result, c *webClient) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	var err error
	for err == nil {
		_, _, err = c.conn.Read(ctx)
	}

	frame, ok := errors.AsType[websocket.CloseError](err)
	if !ok && p.mode.inKernel() && ctx.Err() == nil {
		p.say("  her websocket is dropped without a close reason: this host is busy, " +
			"and the kernel doesn't wait for the proxy")
		return nil
	}
	if !ok {
		return fmt.Errorf("unexpected result: the websocket received no close reason: %w", err)
	}

	r.CloseReason = frame.Reason
	p.say("  her websocket is closed with code %d and this reason:", int(frame.Code))
	p.say("    %s", frame.Reason)
	return nil
}
