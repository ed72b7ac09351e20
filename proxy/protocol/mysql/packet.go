// SPDX-License-Identifier: Apache-2.0

// Package mysql implements the MySQL and MariaDB protocol: startup, request state, the disconnect message, and
// cancellation. It works on bytes and is unaware of sessions. Names follow "Client/Server Protocol" in the MySQL
// documentation.
//
//	packet.go, handshake.go   packets, and the messages of a login
//	service.go                state shared by a service's connections; greetings for unauthenticated clients
//	handler.go, server.go     the login: the client's side, and the server's
//	auth.go, changeuser.go    the authentication exchange, for a login and for COM_CHANGE_USER
//	account.go, trust.go      the proxy's own login to an account; trial.go tries it without a client
//	tracker.go, response.go   commands, and their responses
//	kill.go, alias.go         the proxy's cancel, and a client's
package mysql

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

const (
	headerSize = 4
	maxBody    = 1<<24 - 1 // a body of this length goes on in the next packet
	maxLogin   = 65535     // the longest body in a login
)

// First bytes of packets from a server.
const (
	okPacket    = 0x00
	moreData    = 0x01 // AuthMoreData
	nextFactor  = 0x02 // AuthNextFactor
	localInfile = 0xfb
	eofPacket   = 0xfe // also AuthSwitchRequest
	errPacket   = 0xff
)

var errTooLong = fmt.Errorf("a login packet is larger than %d bytes", maxLogin)

func bodySize(header []byte) int { return int(header[0]) | int(header[1])<<8 | int(header[2])<<16 }

// sequence is the number of the next packet on a connection.
type sequence byte

// frame returns the next packet. It returns nil for a nil body.
func (s *sequence) frame(body []byte) []byte {
	if body == nil {
		return nil
	}
	n, number := len(body), byte(*s)
	*s++
	return append([]byte{byte(n), byte(n >> 8), byte(n >> 16), number}, body...)
}

func (s *sequence) write(to wire.Stream, body []byte) (err error) {
	if body != nil {
		_, err = to.Write(s.frame(body))
	}
	return err
}

// read returns the body of the next packet of a login.
func (s *sequence) read(from wire.Stream) ([]byte, error) {
	b, err := from.Peek(headerSize)
	if err != nil {
		return nil, err
	}
	size := headerSize + bodySize(b)
	if size > headerSize+maxLogin {
		return nil, errTooLong
	}
	if b, err = from.Peek(size); err != nil {
		return nil, err
	}
	defer from.Discard(size)
	*s = sequence(b[3] + 1)
	return bytes.Clone(b[headerSize:size]), nil
}

// fields reads the fields of a body. Behind its end, the methods return zero values and set short.
type fields struct {
	rest  []byte
	short bool
}

func (f *fields) bytes(n uint64) []byte {
	if n > uint64(len(f.rest)) {
		f.rest, f.short = nil, true
		return nil
	}
	b := f.rest[:n:n]
	f.rest = f.rest[n:]
	return b
}

// fixed reads an integer of n bytes.
func (f *fields) fixed(n uint64) (v uint64) {
	for i, b := range f.bytes(n) {
		v |= uint64(b) << (8 * i)
	}
	return v
}

// length reads a length-encoded integer.
func (f *fields) length() uint64 {
	switch first := f.fixed(1); first {
	case 0xfc:
		return f.fixed(2)
	case 0xfd:
		return f.fixed(3)
	case 0xfe:
		return f.fixed(8)
	default:
		return first
	}
}

// text reads a string up to a zero byte. Some programs leave that out at the end of a body.
func (f *fields) text() string {
	text, rest, _ := bytes.Cut(f.rest, []byte{0})
	f.rest = rest
	return string(text)
}

func appendText(b []byte, text string) []byte { return append(append(b, text...), 0) }

// appendCounted appends a length-encoded string of up to maxLogin bytes.
func appendCounted(b, value []byte) []byte {
	if len(value) < 0xfb {
		return append(append(b, byte(len(value))), value...)
	}
	return append(binary.LittleEndian.AppendUint16(append(b, 0xfc), uint16(len(value))), value...)
}

// errorCode is the number and the SQLSTATE of an error.
type errorCode struct {
	number uint16
	state  string
}

var (
	connectionKilled = errorCode{1927, "70100"} // MariaDB's; pools drop the connection
	accessDenied     = errorCode{1045, "28000"}
	refusalCodes     = map[wire.Kind]errorCode{
		wire.Denied: accessDenied, wire.NoCertificate: accessDenied,
		wire.TooMany: {tooManyConnections, "08004"}, wire.Unreachable: {1429, "08S01"},
	}
)

// body returns an ERR packet. One in place of the greeting has no state.
func (c errorCode) body(text string) []byte {
	b := binary.LittleEndian.AppendUint16([]byte{errPacket}, c.number)
	if c.state != "" {
		b = append(append(b, '#'), c.state...)
	}
	return append(b, text...)
}

// reported is an error that the client reads as it is: the server's own, or one that says what to change.
type reported struct {
	errorCode
	text string
}

func (r *reported) Error() string { return fmt.Sprintf("error %d: %.300q", r.number, r.text) }

func deny(text string) *reported { return &reported{accessDenied, "curfew: " + text} }

// parseError reads an ERR packet.
func parseError(body []byte) *reported {
	f := fields{rest: body[1:]}
	code := errorCode{uint16(f.fixed(2)), "HY000"}
	if len(f.rest) >= 6 && f.rest[0] == '#' {
		code.state = string(f.bytes(6)[1:])
	}
	return &reported{code, string(f.rest)}
}

var errProtocol = errors.New("not the MySQL protocol")
