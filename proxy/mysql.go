// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/curfew-proxy/curfew/agent/session"
)

// ProtocolMySQL is the protocol of MySQL and MariaDB.
const ProtocolMySQL = "mysql"

func init() {
	protocols[ProtocolMySQL] = &protocol{
		beforeTLS: beforeMySQLTLS,
		refusal:   func(r Refused) []byte { return mysqlError(3, mysqlCode(r.Reason), explain(r)) },
		words:     func() words { return &mysqlWords{} },
	}
}

// A MySQL server speaks first: it greets with its version, its capabilities and a random salt ("Connection Phase" in the documentation of
// MySQL). The client's password is never sent, but proved with that salt. So the proxy greets the client in the server's name, with a salt of
// its own, and later asks the client for the proof again, with the salt of the server:
//
//	client                      proxy                                upstream
//	       <-- greeting --      with the upstream's version
//	       -- SSLRequest -->    TLS handshake, session, policy
//	       -- response -->                       <-- greeting --
//	       <-- switch --        with the upstream's salt
//	       -- proof -->                          -- response -->
//	       <-- ok --                             <-- ok --
//
// Clients of "curfew connect" begin with TLS. They use the shared port, where the proxy does not greet.

// mysqlVersion is in the first greeting of a service, before the proxy knows the upstream's.
const mysqlVersion = "8.0.0"

// Capabilities that the proxy knows about.
const (
	mysqlCompress     = 1 << 5
	mysqlSSL          = 1 << 11
	mysqlPluginAuth   = 1 << 19
	mysqlLenencAuth   = 1 << 21
	mysqlZstd         = 1 << 26
	mysqlConnectDB    = 1 << 3
	mysqlSecure       = 1 << 15
	mysqlWithoutRelay = mysqlCompress | mysqlZstd // the proxy must be able to follow the packets
)

// mysqlGreeting is a HandshakeV10.
type mysqlGreeting struct {
	version      string
	capabilities uint32
	charset      byte
	status       uint16
	salt         []byte // 20 bytes
	plugin       string
}

// defaultMySQLGreeting has only the capabilities that all servers have.
var defaultMySQLGreeting = mysqlGreeting{version: mysqlVersion, capabilities: 0x000aa28f | mysqlPluginAuth, charset: 45, status: 2, plugin: "mysql_native_password"}

const mysqlSalt = 20

func parseMySQLGreeting(p []byte) (*mysqlGreeting, error) {
	if len(p) > 0 && p[0] == mysqlErr {
		return nil, fmt.Errorf("the upstream refuses: %q", mysqlErrorText(p))
	}
	version, rest, ok := cutZero(p[min(1, len(p)):])
	if !ok || p[0] != 10 || len(rest) < 4+8+1+2+1+2+2+1+10 {
		return nil, errors.New("the upstream does not speak MySQL's protocol 10")
	}
	g := &mysqlGreeting{version: string(version), salt: append([]byte(nil), rest[4:12]...)}
	rest = rest[13:]
	g.capabilities = uint32(binary.LittleEndian.Uint16(rest)) | uint32(binary.LittleEndian.Uint16(rest[5:]))<<16
	g.charset, g.status = rest[2], binary.LittleEndian.Uint16(rest[3:])
	// MariaDB has more capabilities in the last 4 of the 10 reserved bytes. They are off.
	rest = rest[8+10:]
	if len(rest) < mysqlSalt-8 {
		return nil, errors.New("the upstream's greeting has no salt")
	}
	g.salt = append(g.salt, rest[:mysqlSalt-8]...)
	if plugin, _, ok := cutZero(rest[min(len(rest), mysqlSalt-8+1):]); ok {
		g.plugin = string(plugin)
	}
	return g, nil
}

func (g *mysqlGreeting) packet() []byte {
	p := append(append([]byte{10}, g.version...), 0, 1, 0, 0, 0) // with the connection's number
	p = append(append(p, g.salt[:8]...), 0)
	p = binary.LittleEndian.AppendUint16(p, uint16(g.capabilities))
	p = append(p, g.charset)
	p = binary.LittleEndian.AppendUint16(p, g.status)
	p = binary.LittleEndian.AppendUint16(p, uint16(g.capabilities>>16))
	p = append(append(p, mysqlSalt+1), make([]byte, 10)...)
	p = append(append(p, g.salt[8:]...), 0)
	return append(append(p, g.plugin...), 0)
}

// beforeMySQLTLS implements protocol.beforeTLS.
func beforeMySQLTLS(c *conn, in *recordConn) (leg, error) {
	c.protocol = protocols[ProtocolMySQL]
	greeting := *c.service.knownMySQL()
	greeting.capabilities = greeting.capabilities&^mysqlWithoutRelay | mysqlSSL
	greeting.salt = newMySQLSalt()
	if err := c.sock.send(mysqlPacket(0, greeting.packet())); err != nil {
		return nil, session.Refuse(session.ReasonHandshake, err)
	}
	const sslRequest = 4 + 32
	b, err := in.peek(sslRequest)
	if err != nil {
		return nil, in.refusal(err)
	}
	switch {
	case b[0] == tlsHandshakeByte && b[1] == 3:
		return nil, session.Refuse(session.ReasonHandshake, errors.New("a TLS handshake before the greeting: use the gateway's port"))
	case b[0] != 32 || b[1] != 0 || b[2] != 0 || binary.LittleEndian.Uint32(b[4:])&mysqlSSL == 0:
		return mysqlPlainLeg{&plainLeg{sock: c.sock}}, session.Refuse(session.ReasonNoCertificate, errors.New("a client without TLS"))
	case len(b) > sslRequest && b[sslRequest] != tlsHandshakeByte:
		return nil, session.Refuse(session.ReasonHandshake, errors.New("bytes behind SSLRequest"))
	}
	in.advance(sslRequest)
	c.login = func(client leg, upstream *leg) error { return c.mysqlLogin(client, upstream, true) }
	return nil, nil
}

// knownMySQL returns the last greeting of the upstream. Clients choose features by its version. Before the first login, one connection asks
// for it.
func (s *service) knownMySQL() *mysqlGreeting {
	if g := s.mysql.Load(); g != nil {
		return g
	}
	if s.mysqlAsked.Swap(true) {
		return &defaultMySQLGreeting
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	tcp, err := dialTCP(ctx, s.Upstream.Address)
	if err != nil {
		return &defaultMySQLGreeting
	}
	defer tcp.Close()
	_ = tcp.SetDeadline(time.Now().Add(time.Second)) // the read fails, too
	sock, err := newSocket(tcp)
	if err != nil {
		return &defaultMySQLGreeting
	}
	p, err := (&packets{leg: &plainLeg{sock: sock}}).read()
	if err != nil {
		return &defaultMySQLGreeting
	}
	g, err := parseMySQLGreeting(p)
	if err != nil {
		return &defaultMySQLGreeting
	}
	s.mysql.Store(g)
	return g
}

// mysqlPlainLeg corrects the sequence number of a refusal: the client has sent one packet, and not two.
type mysqlPlainLeg struct{ *plainLeg }

func (l mysqlPlainLeg) write(c *chunk) error {
	c.mem[c.spans[0].off+3] = 2
	return l.plainLeg.write(c)
}

func mysqlLength(header []byte) int {
	return int(header[0]) | int(header[1])<<8 | int(header[2])<<16
}

// mysqlPacket returns a packet with its header.
func mysqlPacket(sequence byte, body []byte) []byte {
	return append([]byte{byte(len(body)), byte(len(body) >> 8), byte(len(body) >> 16), sequence}, body...)
}

// First bytes of packets from a server.
const (
	mysqlOK   = 0x00
	mysqlMore = 0x01 // AuthMoreData
	mysqlEOF  = 0xfe // also AuthSwitchRequest
	mysqlErr  = 0xff
)

// Codes of errors.
const (
	mysqlConnectionKilled = 1927 // MariaDB; pools drop the connection
	mysqlAccessDenied     = 1045
	mysqlTooMany          = 1040
)

func mysqlCode(reason session.Reason) uint16 {
	if reason == session.ReasonTooMany {
		return mysqlTooMany
	}
	return mysqlAccessDenied
}

// mysqlError returns an error packet. Clients show its text.
func mysqlError(sequence byte, code uint16, n notice) []byte {
	state := "28000"
	if code == mysqlConnectionKilled {
		state = "70100"
	}
	return mysqlPacket(sequence, append(binary.LittleEndian.AppendUint16([]byte{mysqlErr}, code), "#"+state+n.String()...))
}

func mysqlErrorText(p []byte) string { return string(p[min(9, len(p)):]) }

// mysqlWords follows the packets of a server.
type mysqlWords struct {
	head  [5]byte // the header and the first byte of the body
	have  int
	left  int
	short bool // the last packet is so short that its first byte can mean the end of an answer
}

func (w *mysqlWords) follow(p []byte) {
	for len(p) > 0 {
		if w.left > 0 && w.have == 0 {
			n := min(len(p), w.left)
			w.left -= n
			p = p[n:]
			continue
		}
		w.head[w.have] = p[0]
		w.have++
		p = p[1:]
		switch {
		case w.have == 4 && mysqlLength(w.head[:]) == 0:
			w.have, w.head[4] = 0, 0
		case w.have == 5:
			w.have, w.left = 0, mysqlLength(w.head[:])-1
			w.short = w.left < 64
		}
	}
}

// goodbye implements words. An error must have the sequence number that the client expects: the next one in an answer, and 0 without one.
func (w *mysqlWords) goodbye(r Refused, waiting bool) []byte {
	if w.have > 0 || w.left > 0 {
		return nil
	}
	first := w.head[4]
	var sequence byte
	switch {
	case waiting:
		sequence = 1
	case !(w.short && (first == mysqlOK || first == mysqlEOF) || first == mysqlErr):
		sequence = w.head[3] + 1
	}
	return mysqlError(sequence, mysqlConnectionKilled, explain(r))
}
