// SPDX-License-Identifier: Apache-2.0

// Package gossip tracks the nodes in a cluster and sends packets, requests, and broadcasts between them. It uses
// hashicorp/memberlist, and keeps looking for missing nodes.
//
// It doesn't interpret messages. Package gossip/mesh carries them between nodes and verifies node names.
//
// Wakeups are the main cost of an idle agent, so gossip pauses when there's nothing new to send. For the same reason,
// the agent's heartbeats use raw system calls.
package gossip

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"

	"github.com/hashicorp/memberlist"

	"github.com/curfew-proxy/curfew/gossip/mesh"
	"github.com/curfew-proxy/curfew/internal/util/counter"
)

// Carrier moves packets and streams between named nodes; mesh.Mesh is one. It is safe for concurrent use.
type Carrier interface {
	Sender
	Receiver
}

// LinkWatcher is a Carrier that reports changes of its links; mesh.Mesh is one. With another Carrier, Config.Changed is
// not called when a member changes between Alive and Suspect.
type LinkWatcher interface {
	// LinksChanged returns a channel that gets a value after a result of Up may have changed.
	LinksChanged() <-chan struct{}
}

// Sender sends packets and opens streams.
type Sender interface {
	// Send sends a packet, which may get lost. It does not block, and copies data.
	Send(to mesh.Peer, kind byte, data []byte) error
	// Dial opens a stream. If to has no name, any member at the address may answer.
	Dial(ctx context.Context, to mesh.Peer, kind byte) (net.Conn, error)
	// Up reports whether a node is connected that has proved to have this name.
	Up(name string) bool
}

// Receiver receives packets and streams.
type Receiver interface {
	Packets() <-chan mesh.Packet
	Streams() <-chan mesh.Stream
}

// Handler handles messages of other members. Its methods are called concurrently, and own the data.
type Handler interface {
	// Receive handles a packet. It must not block.
	Receive(from string, data []byte)
	// Serve answers a request. The caller gets the text of an error.
	Serve(from string, request []byte) (reply []byte, err error)
	// Gossiped handles a broadcast. It returns true if the broadcast is new, so that this node passes it on.
	Gossiped(data []byte) (news bool)
}

// Config configures a Cluster. Only Seeds, Resolver, Remembered and Stopped are optional.
type Config struct {
	Name      string // of this node; must survive restarts
	Advertise netip.AddrPort
	Carrier   Carrier
	Handler   Handler
	// Meta returns Member.Meta of this node: at most MaxMeta bytes. New and Update call it.
	Meta func() []byte
	// Changed is called, without any lock, when members have changed.
	Changed func()

	Seeds    []string // "host:port", where a name stands for all its addresses, or "srv:_service._proto.name"
	Resolver Resolver
	// Remembered are the members before the restart of this node, and Stopped are those that had left. Remember is
	// called when either list changes, with the first one. Members has both. Changed does not wait for Remember, so that
	// orders reach a new member at once. After a crash in between, this node lacks that member until they meet again.
	Remembered []mesh.Peer
	Stopped    []mesh.Peer
	Remember   func([]mesh.Peer)
	// Removed reports whether a node was removed from the cluster. It is called under locks, so it must not block, nor call
	// the Cluster.
	Removed func(name string) bool

	Log    *slog.Logger
	Counts *counter.Set
}

// MaxMeta is the largest size of metadata in bytes.
const MaxMeta = memberlist.MetaMaxSize

// Events that Config.Counts has.
const (
	EventMalformed     = "malformed"      // an invalid packet from a member: a bug, or an attack
	EventPacketFull    = "packet_full"    // dropped a packet, because memberlist is too slow
	EventPhantom       = "phantom"        // a node was announced, but there was no link to it in time
	EventBroadcastFull = "broadcast_full" // dropped the oldest broadcasts, because too many wait to be sent
	EventGossipFull    = "gossip_full"    // dropped a broadcast, because the handler is too slow
	EventRequestFull   = "request_full"   // refused a request, because too many are being served
	EventRejoined      = "rejoined"       // joined a missing member
)

func (c *Config) validate() error {
	switch {
	case c.Name == "" || len(c.Name) > mesh.MaxName:
		return fmt.Errorf("gossip: name %q: expected 1 to %d bytes", c.Name, mesh.MaxName)
	case checkAddr(c.Advertise) != nil:
		return fmt.Errorf("gossip: %w", checkAddr(c.Advertise))
	case c.Carrier == nil || c.Handler == nil || c.Log == nil:
		return errors.New("gossip: Carrier, Handler, and Log are required")
	}
	if c.Resolver == nil {
		c.Resolver = net.DefaultResolver
	}
	return nil
}
