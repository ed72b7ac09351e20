// SPDX-License-Identifier: Apache-2.0

package client

import (
	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/service/sshpenalty"
)

// sshGreeting is a tunnel whose first read fails with sshpenalty.ErrTurnedAway if sshd refuses the connection. ssh
// would hide sshd's words, and they do not name the cause.
type sshGreeting struct {
	closeWriter
	seen bool
}

func (g *sshGreeting) Read(p []byte) (int, error) {
	n, err := g.closeWriter.Read(p)
	if !g.seen && sshpenalty.IsRefusal(p[:n]) {
		return 0, sshpenalty.ErrTurnedAway
	}

	g.seen = g.seen || n > 0
	return n, err
}

// fromService returns the stream from which to read the service's data.
func (t *Tunnel) fromService(conn closeWriter) closeWriter {
	if t.settings.Protocol == "ssh" {
		return &sshGreeting{closeWriter: conn}
	}
	return conn
}

// turnedAway explains sshpenalty.ErrTurnedAway.
func (t *Tunnel) turnedAway() error {
	return &api.Error{Code: api.CodeUnavailable, Message: "sshd on " + t.service + " " + sshpenalty.Cause,
		Hint: "try again later; " + sshpenalty.Advice}
}
