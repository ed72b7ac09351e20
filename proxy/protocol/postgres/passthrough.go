// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

var errPassthrough = errors.New("with passthrough, the cancel key is encrypted")

// cancelPassthrough is the wire.Cancel of a connection with the client's own encryption. A statement can send a notice
// and go on. So the server can owe an answer although it has spoken last, and a pooler must never be asked to close.
func cancelPassthrough(ctx context.Context, s wire.Server) (int, error) {
	if !s.SpokeLast() || !isPostgreSQL(ctx, s) {
		return 0, errPassthrough
	}
	return wire.AskToClose(errPassthrough)(ctx, s)
}

// isPostgreSQL tells PostgreSQL from a pooler without a login. Both refuse a StartupMessage that names no user, but
// only PostgreSQL's error names the function of its source code that has found this. The server logs "no PostgreSQL
// user name specified in startup packet" for this attempt.
func isPostgreSQL(ctx context.Context, s wire.Server) bool {
	server, err := s.Dial(ctx)
	if err != nil {
		return false
	}
	defer server.Close()

	startup := &pgproto3.StartupMessage{ProtocolVersion: pgproto3.ProtocolVersion30}
	if err := send(server, startup); err != nil {
		return false
	}

	var refusal pgproto3.ErrorResponse
	return receive(server, 'E', &refusal) == nil && refusal.Routine == "ProcessStartupPacket"
}
