// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"bytes"
	"errors"
	"fmt"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
)

// wireVersion is the first byte of a message. Nodes ignore messages of other versions, so change it only if new fields, items and
// kinds are not enough.
const wireVersion = 1

// Limits of messages.
const (
	maxPacket  = 1100     // size of one packet; a single longer item is sent anyway
	maxGossip  = 1000     // size of a broadcast; a longer item is not gossiped
	maxMessage = 63 << 10 // size of a received packet or broadcast
	maxChunk   = 1 << 20  // size of one request or reply; a single longer item is sent anyway
	maxRequest = maxChunk + maxMessage

	// catchUpSize is how much of its records a node sends at once. On a long line that takes five seconds, and members
	// of earlier releases give up after ten.
	catchUpSize = 256 << 10

	maxItems   = 16_384 // in a message
	maxOrigins = 4_096  // in a dictionary
	maxIDs     = 65_536 // in a request or reply
	maxFields  = maxItems + maxOrigins + 16

	maxNode   = 64
	maxRecord = 60 << 10
	maxOpaque = 60 << 10
	maxName   = 2_048  // issuer, subject, name, e-mail, group, by
	maxWord   = 64     // reason
	maxText   = 16_384 // message of an operator
	maxGroups = 2_048
	maxFacts  = 16 << 10

	// maxInstant is 73 years since boot. It keeps sums of instants and offsets within 64 bits.
	maxInstant = 1 << 61
)

var (
	errMalformed = errors.New("malformed")
	errTooLong   = errors.New("too long")
	errVersion   = errors.New("unknown version: the other node is running a newer Curfew, so upgrade this node")
)

// encode returns a whole message.
func encode(kind wire.Kind, m proto.Message) []byte {
	return appendMessage([]byte{wireVersion, byte(kind)}, m)
}

// appendMessage appends the fields of m. It panics if a text in m is not UTF-8: see validNode and shorten.
func appendMessage(b []byte, m proto.Message) []byte {
	b, err := proto.MarshalOptions{}.MarshalAppend(b, m)
	if err != nil {
		panic(err)
	}
	return b
}

// decode reads the fields of m. Memory stays in proportion to len(b): a message with too many fields is refused before it is read.
func decode(b []byte, m proto.Message) error {
	for rest, n := b, 0; len(rest) > 0; n++ {
		_, _, size := protowire.ConsumeField(rest)
		switch {
		case size < 0:
			return fmt.Errorf("%s: %w", nameOf(m), errMalformed)
		case n == maxFields:
			return fmt.Errorf("%s with over %d fields: %w", nameOf(m), maxFields, errTooLong)
		}
		rest = rest[size:]
	}
	if err := proto.Unmarshal(b, m); err != nil {
		return fmt.Errorf("%s: %w: %w", nameOf(m), errMalformed, err)
	}
	return nil
}

func nameOf(m proto.Message) protoreflect.Name { return m.ProtoReflect().Descriptor().Name() }

// within returns an error if a text has more bytes than limit.
func within[T ~string](limit int, texts ...T) error {
	for _, s := range texts {
		if len(s) > limit {
			return fmt.Errorf("text of %d bytes: %w", len(s), errTooLong)
		}
	}
	return nil
}

// validNode reports whether a node can have this name.
func validNode(name string) bool { return name != "" && len(name) <= maxNode && utf8.ValidString(name) }

// exact copies an id or a key. It returns an error if that has another length than to. If from is empty, to stays as it is.
func exact(to, from []byte) error {
	if len(from) != 0 && len(from) != len(to) {
		return fmt.Errorf("%d bytes instead of %d: %w", len(from), len(to), errMalformed)
	}
	copy(to, from)
	return nil
}

// given returns nil for an id or a key that is zero, so that it is not sent.
func given(id []byte) []byte {
	if len(bytes.TrimLeft(id, "\x00")) == 0 {
		return nil
	}
	return id
}

// openMessage returns the kind and the body of a message.
func openMessage(b []byte, limit int) (wire.Kind, []byte, error) {
	switch {
	case len(b) > limit:
		return 0, nil, fmt.Errorf("message of %d bytes: %w", len(b), errTooLong)
	case len(b) < 2:
		return 0, nil, fmt.Errorf("message of %d bytes: %w", len(b), errMalformed)
	case b[0] != wireVersion:
		return 0, nil, fmt.Errorf("message of version %d: %w", b[0], errVersion)
	}
	return wire.Kind(b[1]), b[2:], nil
}
