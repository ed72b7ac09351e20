// SPDX-License-Identifier: Apache-2.0

package mysql

import (
	"crypto/rand"
	"encoding/binary"
	"slices"
	"strings"
	"unicode/utf8"
)

// capabilities has MySQL's capability flags in its lower half, and those that MariaDB adds in the upper half.
type capabilities uint64

const (
	clientMySQL            capabilities = 1 << 0 // MariaDB clears it if the upper half is in use
	clientConnectWithDB    capabilities = 1 << 3
	clientCompress         capabilities = 1<<5 | clientZstd
	clientLocalFiles       capabilities = 1 << 7
	clientProtocol41       capabilities = 1 << 9
	clientSSL              capabilities = 1 << 11
	clientSecureConnection capabilities = 1 << 15
	clientPluginAuth       capabilities = 1 << 19
	clientConnectAttrs     capabilities = 1 << 20
	clientLenencAuth       capabilities = 1 << 21
	clientDeprecateEOF     capabilities = 1 << 24
	clientOptionalMetadata capabilities = 1 << 25
	clientZstd             capabilities = 1 << 26
	clientQueryAttributes  capabilities = 1 << 27
	clientMultiFactor      capabilities = 1 << 28
)

func (c capabilities) has(flags capabilities) bool { return c&flags != 0 }

const (
	saltSize       = 20
	sslRequestSize = 32
	utf8mb4        = 45
)

// greeting is a HandshakeV10.
type greeting struct {
	version      string
	id           uint32
	capabilities capabilities
	collation    byte
	status       uint16
	salt         []byte
	plugin       string
}

// fallbackGreeting stands for a server that has never answered. It has only the capabilities that all servers have.
var fallbackGreeting = greeting{
	version: "8.0.0", capabilities: 0x000fa28f, collation: utf8mb4, status: 2, plugin: nativePassword,
}

// parseGreeting reads the first packet of a server. If that is an error, it returns a *reported.
func parseGreeting(body []byte) (g greeting, err error) {
	f := fields{rest: body}
	if first := f.fixed(1); first == errPacket {
		return g, parseError(body)
	} else if first != 10 {
		return g, errProtocol
	}
	g.version, g.id, g.salt = f.text(), uint32(f.fixed(4)), f.bytes(8)
	f.bytes(1)
	g.capabilities, g.collation, g.status = capabilities(f.fixed(2)), byte(f.fixed(1)), uint16(f.fixed(2))
	g.capabilities |= capabilities(f.fixed(2)) << 16
	f.bytes(1 + 6) // the length of the salt, and a filler
	g.capabilities |= capabilities(f.fixed(4)) << 32
	if g.salt = append(g.salt, f.bytes(saltSize-8)...); f.short {
		return g, errProtocol
	}
	f.text() // the end of the salt
	g.plugin = f.text()
	return g, nil
}

func (g *greeting) body() []byte {
	b := binary.LittleEndian.AppendUint32(appendText([]byte{10}, g.version), g.id)
	b = appendText(b, string(g.salt[:8]))
	b = append(binary.LittleEndian.AppendUint16(b, uint16(g.capabilities)), g.collation)
	b = binary.LittleEndian.AppendUint16(b, g.status)
	b = binary.LittleEndian.AppendUint16(b, uint16(g.capabilities>>16))
	b = binary.LittleEndian.AppendUint32(append(b, saltSize+1, 0, 0, 0, 0, 0, 0), uint32(g.capabilities>>32))
	return appendText(appendText(b, string(g.salt[8:])), g.plugin)
}

func newSalt() []byte { return []byte(rand.Text()[:saltSize]) }

// credentials are a HandshakeResponse41 or a COM_CHANGE_USER. The proxy encodes them anew, so that the server never
// gets a malformed one: see server.abandon.
type credentials struct {
	capabilities   capabilities
	maxPacket      uint32
	collation      uint16
	user, database string
	proof          []byte
	plugin         string
	attributes     []byte
}

// Limits of the servers.
const (
	maxUser       = 128 // characters
	maxDatabase   = 64
	maxAttributes = 60 << 10
)

var errBadHandshake = &reported{errorCode{1043, "08S01"}, "Bad handshake"}

// capabilitiesOf returns the flags at the start of an SSLRequest or a HandshakeResponse41.
func capabilitiesOf(body []byte) capabilities { return capabilities((&fields{rest: body}).fixed(4)) }

// parseResponse reads the answer to a greeting that has offered capabilities.
func parseResponse(body []byte, offered capabilities) (c credentials, err error) {
	f := fields{rest: body}
	c.capabilities, c.maxPacket, c.collation = capabilities(f.fixed(4)), uint32(f.fixed(4)), uint16(f.fixed(1))
	f.bytes(19)
	if more := capabilities(f.fixed(4)); !c.capabilities.has(clientMySQL) {
		c.capabilities |= more << 32
	}
	if c.user = f.text(); c.capabilities.has(clientLenencAuth) {
		c.proof = f.bytes(f.length())
	} else {
		c.proof = f.bytes(f.fixed(1))
	}
	if c.capabilities &= offered | clientMySQL | clientSecureConnection; c.capabilities.has(clientConnectWithDB) {
		c.database = f.text()
	}
	err = c.parseEnd(&f)
	return c, err
}

// parseChangeUser reads a COM_CHANGE_USER on a connection with these capabilities and this collation.
func parseChangeUser(body []byte, agreed capabilities, collation uint16) (credentials, error) {
	f := fields{rest: body[1:]}
	c := credentials{capabilities: agreed, collation: collation}
	if c.user, c.proof, c.database = f.text(), f.bytes(f.fixed(1)), f.text(); len(f.rest) >= 2 {
		c.collation = uint16(f.fixed(2))
	}
	err := c.parseEnd(&f)
	return c, err
}

// parseEnd reads the plugin and the attributes, and checks all fields.
func (c *credentials) parseEnd(f *fields) error {
	if c.plugin = nativePassword; c.capabilities.has(clientPluginAuth) && len(f.rest) > 0 {
		c.plugin = f.text()
	}
	if c.capabilities.has(clientConnectAttrs) && len(f.rest) > 0 {
		c.attributes = f.bytes(f.length())
	}
	switch {
	case f.short, !c.capabilities.has(clientProtocol41), !c.capabilities.has(clientSecureConnection),
		utf8.RuneCountInString(c.user) > maxUser, len(c.attributes) > maxAttributes:
		return errBadHandshake
	case slices.ContainsFunc(wideCollations, func(r [2]uint16) bool { return r[0] <= c.collation && c.collation <= r[1] }):
		return deny("ucs2, utf16, and utf32 can't be used as the client character set: use utf8mb4")
	}
	return nil
}

// takeUnusualDatabase removes and returns the name of the database, unless it is valid in all character sets. MariaDB
// takes an invalid one for a broken handshake.
func (c *credentials) takeUnusualDatabase() (name string) {
	if len(c.database) > maxDatabase || strings.ContainsFunc(c.database, func(r rune) bool { return r > '~' }) {
		name, c.database = c.database, ""
	}
	return name
}

// wideCollations has the ranges of the collations that a client may not use: those of ucs2, utf16, utf32 and filename.
var wideCollations = [][2]uint16{{17, 17}, {35, 35}, {54, 56}, {60, 62}, {90, 90}, {101, 124}, {128, 151}, {159, 183}}

// response returns the HandshakeResponse41. Its start is the SSLRequest: the server takes the capabilities from there.
func (c *credentials) response() []byte {
	b := binary.LittleEndian.AppendUint32(nil, uint32(c.capabilities))
	b = append(binary.LittleEndian.AppendUint32(b, c.maxPacket), byte(c.collation))
	b = binary.LittleEndian.AppendUint32(append(b, make([]byte, 19)...), uint32(c.capabilities>>32))
	if b = appendCounted(appendText(b, c.user), c.proof); c.capabilities.has(clientConnectWithDB) {
		b = appendText(b, c.database)
	}
	return c.appendEnd(b)
}

func (c *credentials) changeUser() []byte {
	b := appendCounted(appendText([]byte{comChangeUser}, c.user), c.proof)
	return c.appendEnd(binary.LittleEndian.AppendUint16(appendText(b, c.database), c.collation))
}

func (c *credentials) appendEnd(b []byte) []byte {
	if c.capabilities.has(clientPluginAuth) {
		b = appendText(b, c.plugin)
	}
	if c.capabilities.has(clientConnectAttrs) {
		b = appendCounted(b, c.attributes)
	}
	return b
}
