// SPDX-License-Identifier: Apache-2.0

package mysql

import (
	"strconv"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// identityQuery returns the ID of the thread, and a value that differs between servers, also behind one address. MariaDB
// has no server_uuid, and skips the comment.
//
// ProxySQL answers a bare SELECT CONNECTION_ID() with its own ID, but passes this query on to a server.
const identityQuery = "SELECT CAST(CONCAT_WS(' ', CONNECTION_ID(), @@hostname, @@port, @@server_id, @@datadir " +
	"/*!50700 , @@server_uuid */) AS BINARY) LIMIT 1"

// splitIdentity returns the server in a result of identityQuery, and whether the greeting had another ID.
func splitIdentity(identity string, greetedAs uint32) (server string, pooled bool) {
	id, server, answered := strings.Cut(identity, " ")
	return server, answered && id != strconv.FormatUint(uint64(greetedAs), 10)
}

// backend returns what the greeting and the login have shown.
func (s *server) backend() wire.Backend {
	return wire.Backend{ID: s.greeting.id, TLS: s.auth.serverTLS, Since: time.Now()}
}

// identify asks the server for the rest of b.
func (s *server) identify(b *wire.Backend, agreed capabilities) error {
	identity, err := s.queryValue(identityQuery, agreed)
	b.Server, b.Pooled = splitIdentity(identity, b.ID)
	return err
}

// checkIdentity returns an error unless the ID of b names a thread of a known server.
func checkIdentity(b wire.Backend) error {
	switch {
	case b.Server == "":
		return errUnknown
	case b.Pooled:
		return errPooled
	}
	return nil
}

// peekID returns the ID in a greeting, and leaves that unread. Its reader gets any error, too.
func peekID(conn wire.Conn) uint32 {
	header, err := conn.Peek(headerSize)
	if err != nil {
		return 0
	}

	size := headerSize + bodySize(header)
	packet, err := conn.Peek(size)
	if err != nil {
		return 0
	}
	g, _ := parseGreeting(packet[headerSize:size])
	return g.id
}
