// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net/netip"
	"time"

	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/session"
)

// messageType is the type of a message. The comments name the sender and the body.
type messageType uint8

const (
	typeReady     messageType = 1 + iota // from the proxy: it serves
	typeHeartbeat                        // from the proxy
	typeKill                             // from the proxy: the number of sockets in the header, then the sockets
	typeGoodbye                          // from the proxy: it has drained, and exits
	typeKilled                           // from the enforcer: a duration in ns, then an outcome for each socket
	typeDrain                            // from the enforcer: finish and exit
	typeReload                           // from the enforcer: use new settings; the message carries their file
	typeAccepted                         // from the proxy: the settings with this seq are in use; a note of textLen bytes
	typeRefused                          // from the proxy: the old settings stay in use; the reason in textLen bytes
	typeStats                            // from the enforcer: counters in statsLen bytes
	typeHandOver                         // from the enforcer: an upgrade begins; it carries a socket to the new process
	typePrepared                         // from the new process: it asks for the commit
	typeRetire                           // from the enforcer: the commit; give up the sessions, and only relay
	typeRetired                          // from the proxy: it has done so, and has sent its last audit record
	typeEnd
)

// Sizes in bytes. Integers are little-endian.
const (
	protocolVersion = 1
	headerLen       = 24 // version, type, flags(2), seq(4), number(8), count(4), 0(4)
	socketLen       = 52 // local(16), remote(16), ports(2+2), leg(1), 0(3), interface(4), cookie(8)
	textLen         = 1024

	maxSockets  = 1024  // in one message
	maxOutcomes = 32768 // in one message
	maxMessage  = headerLen + maxSockets*socketLen

	flagMore = 1 // another message of the same seq continues this one
)

// message is a decoded message. Its type decides which fields are set.
type message struct {
	typ      messageType
	more     bool // another message with the same seq continues this one
	seq      uint32
	number   uint64 // of the session to kill, for the log
	sockets  []session.Socket
	outcomes []bpf.Outcome
	duration time.Duration
	text     string
	stats    Stats
}

// append encodes m to b.
func (m *message) append(b []byte) []byte {
	count, flags := len(m.sockets)+len(m.outcomes), uint16(0)
	if m.more {
		flags = flagMore
	}
	b = append(b, protocolVersion, byte(m.typ))
	b = binary.LittleEndian.AppendUint16(b, flags)
	b = binary.LittleEndian.AppendUint32(b, m.seq)
	b = binary.LittleEndian.AppendUint64(b, m.number)
	b = binary.LittleEndian.AppendUint32(b, uint32(count))
	b = binary.LittleEndian.AppendUint32(b, 0)
	switch m.typ {
	case typeKill:
		for i := range m.sockets {
			b = appendSocket(b, &m.sockets[i])
		}
	case typeKilled:
		b = binary.LittleEndian.AppendUint64(b, uint64(m.duration))
		for _, o := range m.outcomes {
			b = append(b, byte(o))
		}
	case typeStats:
		b = m.stats.append(b)
	case typeAccepted, typeRefused:
		var text [textLen]byte
		copy(text[:], m.text)
		b = append(b, text[:]...)
	}
	return b
}

// decode replaces m with the message in b, and reuses the slices of m. It accepts only messages that append could have written.
func (m *message) decode(b []byte) error {
	if len(b) > 0 && b[0] > protocolVersion {
		return fmt.Errorf("message version %d is from a newer Curfew: restart the agent", b[0])
	}
	if len(b) < headerLen {
		return fmt.Errorf("message of %d bytes", len(b))
	}
	flags, count := binary.LittleEndian.Uint16(b[2:]), binary.LittleEndian.Uint32(b[16:])
	*m = message{
		typ: messageType(b[1]), more: flags == flagMore,
		seq: binary.LittleEndian.Uint32(b[4:]), number: binary.LittleEndian.Uint64(b[8:]),
		sockets: m.sockets[:0], outcomes: m.outcomes[:0],
	}
	if b[0] != protocolVersion || m.typ == 0 || m.typ >= typeEnd || flags > flagMore || binary.LittleEndian.Uint32(b[20:]) != 0 {
		return fmt.Errorf("message header %x", b[:headerLen])
	}
	body := b[headerLen:]
	if want := bodyLen(m.typ, count); want != len(body) {
		return fmt.Errorf("message of type %d and count %d has a body of %d bytes, want %d", m.typ, count, len(body), want)
	}
	switch m.typ {
	case typeKill:
		return m.decodeSockets(body)
	case typeKilled:
		return m.decodeOutcomes(body)
	case typeStats:
		m.stats = decodeStats(body)
	case typeAccepted, typeRefused:
		return m.decodeText(body)
	}
	return nil
}

// bodyLen returns the length of a message's body, or -1 if the count is invalid.
func bodyLen(t messageType, count uint32) int {
	switch {
	case t == typeKill && count > 0 && count <= maxSockets:
		return int(count) * socketLen
	case t == typeKilled && count > 0 && count <= maxOutcomes:
		return 8 + int(count)
	case (t == typeAccepted || t == typeRefused) && count == 0:
		return textLen
	case t == typeStats && count == 0:
		return statsLen
	case t == typeKill || t == typeKilled || count != 0:
		return -1
	}
	return 0
}

func appendSocket(b []byte, s *session.Socket) []byte {
	local, remote := s.Tuple.Local.Addr().As16(), s.Tuple.Remote.Addr().As16()
	b = append(b, local[:]...)
	b = append(b, remote[:]...)
	b = binary.LittleEndian.AppendUint16(b, s.Tuple.Local.Port())
	b = binary.LittleEndian.AppendUint16(b, s.Tuple.Remote.Port())
	b = append(b, byte(s.Leg), 0, 0, 0)
	b = binary.LittleEndian.AppendUint32(b, s.Interface)
	return binary.LittleEndian.AppendUint64(b, s.Cookie)
}

func (m *message) decodeSockets(b []byte) error {
	for ; len(b) > 0; b = b[socketLen:] {
		s := session.Socket{
			Tuple: session.Tuple{
				Local:  netip.AddrPortFrom(netip.AddrFrom16([16]byte(b[0:16])).Unmap(), binary.LittleEndian.Uint16(b[32:])),
				Remote: netip.AddrPortFrom(netip.AddrFrom16([16]byte(b[16:32])).Unmap(), binary.LittleEndian.Uint16(b[34:])),
			},
			Leg:       session.Leg(b[36]),
			Interface: binary.LittleEndian.Uint32(b[40:]),
			Cookie:    binary.LittleEndian.Uint64(b[44:]),
		}
		// Without a cookie SOCK_DESTROY can destroy a listener.
		if s.Cookie == 0 || b[37]|b[38]|b[39] != 0 {
			return fmt.Errorf("socket %x", b[:socketLen])
		}
		m.sockets = append(m.sockets, s)
	}
	return nil
}

func (m *message) decodeOutcomes(b []byte) error {
	m.duration = time.Duration(binary.LittleEndian.Uint64(b))
	if m.duration < 0 {
		return fmt.Errorf("duration %d", m.duration)
	}
	for _, o := range b[8:] {
		if bpf.Outcome(o) > bpf.Failed {
			return fmt.Errorf("outcome %d", o)
		}
		m.outcomes = append(m.outcomes, bpf.Outcome(o))
	}
	return nil
}

// decodeText accepts only printable ASCII, padded with zeros, because the service manager gets the text.
func (m *message) decodeText(b []byte) error {
	text := bytes.TrimRight(b, "\x00")
	if bytes.ContainsFunc(text, func(c rune) bool { return c < ' ' || c > '~' }) {
		return fmt.Errorf("text %q", text)
	}
	m.text = string(text)
	return nil
}
