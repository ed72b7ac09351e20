// SPDX-License-Identifier: Apache-2.0

package gossip

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/curfew-proxy/curfew/gossip/mesh"
	"github.com/curfew-proxy/curfew/internal/net/stall"
)

// transport implements memberlist.NodeAwareTransport with a carrier.
//
// A carrier finds a node by its name, memberlist by its address. A restarted node can come back at another address before
// memberlist has noticed its end. The carrier would still reach it, so memberlist would never learn the new address. Therefore
// each packet begins with the address of its sender. If it is not the one that memberlist knows, memberlist's traffic to that
// member is dropped. Then the member dies, and joins again with the new address.
type transport struct {
	cluster *Cluster
	packets chan *memberlist.Packet
	streams chan net.Conn
	heads   [2][]byte       // encoded heads: normally, and while this node leaves
	ctx     context.Context // done after Shutdown
	cancel  context.CancelFunc
}

var _ memberlist.NodeAwareTransport = (*transport)(nil)

func newTransport(c *Cluster) *transport {
	t := &transport{cluster: c, packets: make(chan *memberlist.Packet, handoffDepth), streams: make(chan net.Conn)}
	t.heads = [2][]byte{appendHead(nil, head{c.cfg.Advertise, false}), appendHead(nil, head{c.cfg.Advertise, true})}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t
}

// head is the beginning of each packet between memberlists. The rest may be empty.
type head struct {
	addr    netip.AddrPort // the advertised address of the sender
	leaving bool           // memberlist does not tell whether a member has left or died
}

const headLeaving = 0x80

const (
	maxHead = 1 + 16 + 2 // with an IPv6 address
	// memberlistExcess is what memberlist leaves out of its own count: a checksum, and the length of the first message.
	memberlistExcess = 5 + 2
	// packetSize makes the largest packet of memberlist fit into one datagram.
	packetSize = mesh.MaxDatagram - maxHead - memberlistExcess
)

// appendHead appends one byte with a flag and the length of the address, and the address.
func appendHead(b []byte, h head) []byte {
	addr, _ := h.addr.MarshalBinary() // never fails
	n := byte(len(addr))
	if h.leaving {
		n |= headLeaving
	}
	return append(append(b, n), addr...)
}

var errMalformed = errors.New("malformed")

// cutHead decodes a head, and returns the rest of the packet.
func cutHead(b []byte) (h head, rest []byte, err error) {
	if len(b) == 0 {
		return h, nil, errMalformed
	}
	n := 1 + int(b[0]&^headLeaving)
	if len(b) < n {
		return h, nil, errMalformed
	}
	h.leaving = b[0]&headLeaving != 0
	if err := h.addr.UnmarshalBinary(b[1:n]); err != nil || checkAddr(h.addr) != nil {
		return h, nil, errMalformed
	}
	return h, b[n:], nil
}

// checkAddr returns an error if other nodes cannot reach an address.
func checkAddr(a netip.AddrPort) error {
	if !a.IsValid() || a.Addr().IsUnspecified() || a.Addr().Zone() != "" || a.Port() == 0 {
		return fmt.Errorf("can't advertise %v: expected an address and port that other nodes can reach", a)
	}
	return nil
}

// peerAddr is an address as a net.Addr.
type peerAddr string

func (peerAddr) Network() string  { return "mesh" }
func (a peerAddr) String() string { return string(a) }

// packet passes a packet to memberlist, or drops it if memberlist is too slow.
func (t *transport) packet(p mesh.Packet) {
	h, data, err := cutHead(p.Data)
	if err != nil {
		t.cluster.cfg.Counts.Inc(EventMalformed)
		return
	}
	t.cluster.noteHead(p.From.Name, h)
	if len(data) == 0 {
		return
	}
	t.cluster.rest.notePacket(data)
	select {
	case t.packets <- &memberlist.Packet{Buf: data, From: peerAddr(h.addr.String()), Timestamp: p.At}:
	default:
		t.cluster.cfg.Counts.Inc(EventPacketFull)
	}
}

func (t *transport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	a := t.cluster.cfg.Advertise
	return a.Addr().AsSlice(), int(a.Port()), nil
}

func (t *transport) WriteTo(b []byte, addr string) (time.Time, error) {
	return t.WriteToAddress(b, memberlist.Address{Addr: addr})
}

// WriteToAddress implements memberlist.NodeAwareTransport.
func (t *transport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	now := time.Now()
	t.cluster.rest.notePacket(b)
	switch {
	case a.Name == "":
		return now, fmt.Errorf("packet to %s: it has no name", a.Addr)
	case t.cluster.isElsewhere(a), t.cluster.cfg.Removed(a.Name):
		return now, nil // without an error, memberlist takes the missing answer for the end of the member
	}
	t.send(mesh.Peer{Name: a.Name, Addr: a.Addr}, b)
	return now, nil
}

// send sends a packet with the head of this node. The packet may get lost.
func (t *transport) send(to mesh.Peer, b []byte) {
	h := t.heads[0]
	if t.cluster.leaving.Load() {
		h = t.heads[1]
	}
	_ = t.cluster.cfg.Carrier.Send(to, mesh.KindMembership, slices.Concat(h, b))
}

func (t *transport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	return t.DialAddressTimeout(memberlist.Address{Addr: addr}, timeout)
}

func (t *transport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	t.cluster.rest.stir()
	if t.cluster.isElsewhere(a) {
		return nil, fmt.Errorf("%s is no longer at %s", a.Name, a.Addr)
	}
	if t.cluster.cfg.Removed(a.Name) {
		return nil, fmt.Errorf("node %s was removed", a.Name)
	}
	ctx, cancel := context.WithTimeout(t.ctx, timeout)
	defer cancel()

	conn, err := t.cluster.cfg.Carrier.Dial(ctx, mesh.Peer{Name: a.Name, Addr: a.Addr}, mesh.KindMembership)
	if err != nil {
		return nil, err
	}
	return stall.Conn(conn), nil // the list of a large cluster takes seconds on a long line
}

func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.packets }
func (t *transport) StreamCh() <-chan net.Conn           { return t.streams }

// Shutdown implements memberlist.Transport. It ends running dials.
func (t *transport) Shutdown() error {
	t.cancel()
	return nil
}
