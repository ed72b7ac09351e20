// SPDX-License-Identifier: Apache-2.0

// Package mongodb implements MongoDB's wire protocol: startup, request state, the disconnect message, and cancellation.
// It works on bytes and is unaware of sessions.
//
// MongoDB continues a write after its client disconnects, and only killOp from another login stops it. The tracker
// learns the server's ID for a connection from the response to hello, and lets one request at a time reach the server,
// so that stopping one operation never starts the next. A Canceller then stops the operations of many connections in
// an order that releases none of them from a lock.
package mongodb

import (
	"time"

	"github.com/curfew-proxy/curfew/internal/service/mongorefusal"
	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// Handler implements wire.Handler.
type Handler struct{ Canceller *Canceller }

// BeforeTLS implements wire.Handler. Clients begin with TLS.
func (Handler) BeforeTLS(wire.Stream) error { return nil }

// Start implements wire.Handler.
func (h Handler) Start(s *wire.Setup) (wire.Tracker, error) {
	server, err := s.Dial()
	if err != nil {
		return nil, err
	}

	if s.ServerTLS {
		_ = server.SetDeadline(time.Now().Add(s.Timeout)) // fails on a closed socket only
		if _, err := server.StartTLS(); err != nil {
			return nil, err
		}
	}
	return &tracker{canceller: h.Canceller, backend: wire.Backend{TLS: s.ServerTLS}}, s.Admit(server)
}

// Refuse implements wire.Handler. Drivers only accept a response that names their request.
func (Handler) Refuse(client wire.Conn, n wire.Notice) error {
	header, err := client.Peek(headerSize)
	if err != nil {
		return err
	}

	_, err = client.Write(mongorefusal.Message(header, n.String()))
	return err
}

// Close implements wire.Handler.
func (Handler) Close() {}
