// SPDX-License-Identifier: Apache-2.0

//go:build linux

package gateway

import (
	"context"
	"net/http"
	"time"
)

// New clients are refused while a server shuts down. So a stream of events or a silent client gets only one step.
const (
	shutdownStep    = 400 * time.Millisecond
	shutdownTimeout = 2 * time.Second
)

// shutDown stops a server. Its connections get one step to end, and further ones while important reports true.
func shutDown(server *http.Server, important func() bool) {
	for range shutdownTimeout / shutdownStep {
		was := important() // its answer can still be on the way after this step
		step, cancel := context.WithTimeout(context.Background(), shutdownStep)
		err := server.Shutdown(step)
		cancel()
		if err == nil {
			return
		}
		if !was && !important() {
			break
		}
	}
	_ = server.Close() // their time is over
}

// revoking reports whether a request that ends sessions is under way.
func (l *listener) revoking() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.held {
		if s.revoking > 0 {
			return true
		}
	}
	return false
}
