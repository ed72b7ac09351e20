// SPDX-License-Identifier: Apache-2.0

//go:build linux

package connector

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"time"

	"golang.org/x/net/netutil"
)

// Limits of the listener for /readyz, which strangers may reach.
const (
	maxReadyClients = 32
	readyTimeout    = 5 * time.Second
)

// serveReadiness answers /readyz at an address until the connector stops. It does nothing if the address is empty.
func (c *connector) serveReadiness(address string) error {
	if address == "" {
		return nil
	}

	l, err := net.Listen("tcp", address)
	if err != nil {
		return problem(err, "set --ready-listen to a free HOST:PORT, such as 127.0.0.1:8080")
	}

	mux := http.NewServeMux()
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if !c.hasSpare() {
			http.Error(w, "not connected", http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "connected")
	})

	server := &http.Server{Handler: mux, ReadTimeout: readyTimeout, WriteTimeout: readyTimeout, MaxHeaderBytes: 4 << 10}
	server.SetKeepAlivesEnabled(false)
	context.AfterFunc(c.ctx, func() { server.Close() })
	c.work.Go(func() { _ = server.Serve(netutil.LimitListener(l, maxReadyClients)) }) // until it is closed
	return nil
}

// hasSpare reports whether any member can send this connector a user now.
func (c *connector) hasSpare() bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, m := range c.members {
		if m.spares.Load() > 0 {
			return true
		}
	}
	return false
}
