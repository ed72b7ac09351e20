// SPDX-License-Identifier: Apache-2.0

// Package mesh carries packets and streams between the nodes of a cluster. It uses QUIC with mutual TLS, with one link
// per pair of nodes. A node is identified by the name in its certificate.
//
// The package owns the UDP socket and the links. It doesn't interpret packets or track cluster membership (package
// gossip does that), and it relies on a Trust to validate certificates (package internal/trust/pki).
package mesh

import (
	"net"
	"time"
)

// Peer is the source or the destination of a packet or a stream.
type Peer struct {
	Name string // in its certificate, 1 to 64 bytes; for Dial it may be empty
	Addr string // host:port; the host may be a name
}

// Packet is a received packet. The receiver owns Data.
type Packet struct {
	From Peer
	Kind byte
	Data []byte
	At   time.Time // when it arrived, with a monotonic reading
}

// Stream is a stream that a peer opened. The receiver must close Conn.
type Stream struct {
	From string // the name of the peer
	Kind byte
	Conn net.Conn
}

// MaxName is the longest name of a node, in bytes.
const MaxName = 64

// Kinds of packets and streams. They have no meaning for the mesh.
const (
	KindMembership  byte = 1
	KindApplication byte = 2
)
