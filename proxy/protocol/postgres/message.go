// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"encoding/binary"
	"errors"
	"io"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

const (
	headerSize  = 5     // type and length
	requestSize = 8     // length and code of a first message
	maxStartup  = 10004 // the server's MAX_STARTUP_PACKET_LENGTH, and the length itself
	maxLogin    = 65535 // the server's PG_MAX_AUTH_TOKEN_LENGTH
	// A cancel key is a process ID and a secret: 4 bytes in protocol 3.0, and up to 256 from 3.2 on.
	minKey, maxKey = 4 + 4, 4 + 256
)

var errProtocol = errors.New("not the PostgreSQL protocol")

// preamble describes a first message of a client. These have a code instead of a type.
type preamble struct {
	kind uint32
	size int
}

// The kinds of preambles. Those of requests are their codes.
const (
	startupMessage = 1
	clientHello    = 0x16 // the first byte of a TLS handshake
	cancelRequest  = 80877102
	sslRequest     = 80877103
	gssRequest     = 80877104
)

func peekPreamble(client wire.Stream) (preamble, error) {
	b, err := client.Peek(1)
	switch {
	case err != nil:
		return preamble{}, err
	case b[0] == clientHello:
		return preamble{kind: clientHello}, nil
	case b[0] != 0:
		return preamble{}, errProtocol
	}
	if b, err = client.Peek(requestSize); err != nil {
		return preamble{}, err
	}
	size, code := int(binary.BigEndian.Uint32(b)), binary.BigEndian.Uint32(b[4:])
	switch {
	case (code == sslRequest || code == gssRequest) && size == requestSize,
		code == cancelRequest && size >= requestSize+minKey && size <= requestSize+maxKey:
		return preamble{code, size}, nil
	case code>>16 >= 1 && code>>16 <= 3 && size >= requestSize && size <= maxStartup:
		return preamble{startupMessage, size}, nil // the server judges the version and the parameters
	}
	return preamble{}, errProtocol
}

// bodySize returns the length of the body behind a header. It is negative if the header is invalid.
func bodySize(header []byte) int { return int(int32(binary.BigEndian.Uint32(header[1:]))) - 4 }

// peekMessage returns the next message of a login with its header, and leaves it unread.
func peekMessage(s wire.Stream) ([]byte, error) {
	b, err := s.Peek(headerSize)
	if err != nil {
		return nil, err
	}
	size := bodySize(b)
	if size < 0 || size > maxLogin {
		return nil, errProtocol
	}
	if b, err = s.Peek(headerSize + size); err != nil {
		return nil, err
	}
	return b[:headerSize+size], nil
}

// errOtherMessage means that receive has found another message. That stays unread.
var errOtherMessage = errors.New("unexpected message during login")

// receive reads the next message into m, if it has the type and the form of m.
func receive(s wire.Stream, typ byte, m pgproto3.Message) error {
	b, err := peekMessage(s)
	if err != nil {
		return err
	}
	if b[0] != typ || m.Decode(append([]byte(nil), b[headerSize:]...)) != nil {
		return errOtherMessage
	}
	s.Discard(len(b))
	return nil
}

func send(w io.Writer, m pgproto3.Message) error {
	b, err := m.Encode(nil)
	if err == nil {
		_, err = w.Write(b)
	}
	return err
}

// adminShutdown is the error code after which connection pools drop a connection.
const adminShutdown = "57P01"

// refusalCodes are from appendix A of PostgreSQL's manual.
var refusalCodes = map[wire.Kind]string{
	wire.Denied: "28000", wire.NoCertificate: "28000", wire.TooMany: "53300", wire.Unreachable: "08006",
}

// fatal returns an ErrorResponse that ends a connection.
func fatal(code string, n wire.Notice) []byte {
	m := pgproto3.ErrorResponse{
		Severity: "FATAL", SeverityUnlocalized: "FATAL", Code: code, Message: n.Message, Hint: n.Hint,
	}
	b, _ := m.Encode(nil) // a notice is short, and has no zero bytes
	return b
}
