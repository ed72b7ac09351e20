// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/curfew-proxy/curfew/test/kit"
)

// wire is a UDP relay between two nodes that keeps a copy of all datagrams.
type wire struct {
	front  *net.UDPConn // the dialler sends here
	target *net.UDPAddr

	mu     sync.Mutex
	client *net.UDPAddr
	seen   [][]byte // from the dialler, in order
	answer [][]byte // from the listener
}

func newWire(t *testing.T, target netip.AddrPort) *wire {
	t.Helper()
	front, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	w := &wire{front: front, target: net.UDPAddrFromAddrPort(target)}
	done := make(chan struct{})
	go func() { defer close(done); w.run() }()
	t.Cleanup(func() { _ = front.Close(); <-done })
	return w
}

// run uses one socket for both directions. Datagrams that are not from the target are from the dialler.
func (w *wire) run() {
	buffer := make([]byte, 65536)
	for {
		n, from, err := w.front.ReadFromUDP(buffer)
		if err != nil {
			return // closed
		}
		datagram := bytes.Clone(buffer[:n])
		w.mu.Lock()
		to := w.target
		if from.String() == w.target.String() {
			to = w.client
			w.answer = append(w.answer, datagram)
		} else {
			w.client = from
			w.seen = append(w.seen, datagram)
		}
		w.mu.Unlock()
		if to != nil {
			_, _ = w.front.WriteToUDP(datagram, to) // loss is allowed
		}
	}
}

func (w *wire) captured() [][]byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.seen)
}

// inject sends datagrams to a node, through the address that its peer is known by or from elsewhere.
func inject(t *testing.T, from *net.UDPConn, to netip.AddrPort, datagrams [][]byte) {
	t.Helper()
	for _, d := range datagrams {
		if _, err := from.WriteToUDPAddrPort(d, to); err != nil && !strings.Contains(err.Error(), "message too long") {
			t.Fatal(err)
		}
		time.Sleep(100 * time.Microsecond) // so that the receive buffer of the node does not overflow
	}
}

// over connects a to b through a wire and sends a few packets. It sends each once, so that a copy can only come from an attacker.
func over(t *testing.T, a, b *node) *wire {
	t.Helper()
	w := newWire(t, b.LocalAddr())
	to := Peer{Name: b.name, Addr: w.front.LocalAddr().String()}
	silent(t, b, a, to) // creates the link
	for _, data := range []string{"kill session 1", strings.Repeat("large", 3000)} {
		if err := a.Send(to, 2, []byte(data)); err != nil {
			t.Fatal(err)
		}
		kit.Eventually(t, "packet over the wire", func() bool {
			select {
			case p := <-b.Packets():
				return string(p.Data) == data
			case <-time.After(50 * time.Millisecond):
				return false
			}
		})
	}
	return w
}

// silent sends a probe to a node, and fails the test if anything else arrives before it.
func silent(t *testing.T, n, from *node, to Peer) {
	t.Helper()
	kit.Eventually(t, "the probe", func() bool {
		if err := from.Send(to, 2, []byte("probe")); err != nil {
			t.Fatal(err)
		}
		for {
			select {
			case p := <-n.Packets():
				if string(p.Data) != "probe" {
					t.Fatalf("a datagram of the attacker arrived: %.40q", p.Data)
				}
				return true
			case s := <-n.Streams():
				t.Fatalf("a stream of the attacker arrived: %v", s)
			case <-time.After(50 * time.Millisecond):
				return false
			}
		}
	})
}

// memberlist's own encryption accepted a captured packet two hours later, and at another node.
func TestReplayedDatagrams(t *testing.T) {
	ca := newAuthority(t)
	a, b := start(t, ca.member(t, "a", time.Hour)), start(t, ca.member(t, "b", time.Hour))
	c := start(t, ca.member(t, "c", time.Hour))
	w := over(t, a, b)
	to := Peer{Name: "b", Addr: w.front.LocalAddr().String()}
	captured := w.captured()
	if len(captured) < 5 {
		t.Fatalf("captured only %d datagrams", len(captured))
	}

	inject(t, w.front, b.LocalAddr(), captured)
	silent(t, b, a, to)
	kit.Eventually(t, "copies are counted", func() bool { return b.counts.Of(EventDatagramDuplicate) > 0 })

	elsewhere, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer elsewhere.Close()
	inject(t, elsewhere, b.LocalAddr(), captured)
	silent(t, b, a, to)
	inject(t, elsewhere, c.LocalAddr(), captured)
	silent(t, c, a, c.at())
	if !a.Up("b") || b.counts.Of(EventLinkDown) > 0 {
		t.Error("the link suffered")
	}
	if n := len(c.liveLinks()); n != 1 {
		t.Errorf("c has %d links, of which a's is one", n)
	}
	kit.Eventually(t, "the replayed handshake is given up", func() bool { return c.counts.Of(EventHandshakeFailed) > 0 })
	t.Logf("b counted %d copies, %d forged, %d stray; c counted %d forged, %d stray", b.counts.Of(EventDatagramDuplicate),
		b.counts.Of(EventDatagramForged), b.counts.Of(EventDatagramStray), c.counts.Of(EventDatagramForged), c.counts.Of(EventDatagramStray))
}

func TestDamagedDatagrams(t *testing.T) {
	a, b, _ := pair(t)
	w := over(t, a, b)
	to := Peer{Name: "b", Addr: w.front.LocalAddr().String()}
	var damaged [][]byte
	for _, d := range w.captured() {
		flipped := bytes.Clone(d)
		flipped[len(d)-1-rand.IntN(min(len(d), 16))] ^= 1 << rand.IntN(8)
		damaged = append(damaged, flipped, d[:len(d)/2], d[:min(len(d), 9)], append(bytes.Clone(d), d...))
	}
	garbage := make([]byte, 1400)
	for i := range garbage {
		garbage[i] = byte(rand.Uint32())
	}
	damaged = append(damaged, garbage, garbage[:1], bytes.Repeat(garbage, 40))
	inject(t, w.front, b.LocalAddr(), damaged)
	silent(t, b, a, to)
	if b.counts.Of(EventDatagramForged) == 0 {
		t.Error("no forged datagram was counted")
	}
	if !a.Up("b") || b.counts.Of(EventLinkDown) > 0 {
		t.Error("the link suffered")
	}
}

func TestNoNameOnTheWire(t *testing.T) {
	ca := newAuthority(t)
	a, b := start(t, ca.member(t, "name-of-the-dialler", time.Hour)), start(t, ca.member(t, "name-of-the-listener", time.Hour))
	w := over(t, a, b)
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, d := range append(slices.Clone(w.seen), w.answer...) {
		if bytes.Contains(d, []byte("name-of")) || bytes.Contains(d, []byte("kill session")) {
			t.Fatal("a name or a message can be read on the wire")
		}
	}
	if conf := a.clientTLS(a.mustOwn()); conf.ServerName != serverName {
		t.Errorf("server name %q", conf.ServerName)
	}
}

// A member that breaks the protocol is refused and counted, and does not harm others.
func TestInsiderBreaksProtocol(t *testing.T) {
	ca := newAuthority(t)
	b := start(t, ca.member(t, "b", time.Hour))
	evil := start(t, ca.member(t, "evil", time.Hour))
	say := func(first []byte) *quic.Conn {
		conn, err := evil.transport.Dial(t.Context(), net.UDPAddrFromAddrPort(b.LocalAddr()), evil.clientTLS(evil.mustOwn()), evil.quicConfig())
		if err != nil {
			t.Fatal(err)
		}
		stream, err := conn.OpenStream()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := stream.Write(first); err != nil {
			t.Fatal(err)
		}
		return conn
	}
	for _, first := range [][]byte{make([]byte, 500), append([]byte{2}, evil.hello()[1:]...)} {
		before := b.counts.Of(EventHelloRefused)
		conn := say(first)
		kit.Eventually(t, "hello refused", func() bool { return b.counts.Of(EventHelloRefused) > before && conn.Context().Err() != nil })
	}
	say(evil.hello()[:5])
	kit.Eventually(t, "half a hello refused", func() bool { return b.counts.Of(EventHelloRefused) > 2 })
	if b.Up("evil") {
		t.Fatal("up without a hello")
	}

	conn := say(evil.hello())
	kit.Eventually(t, "up", func() bool { return b.Up("evil") })
	for _, data := range [][]byte{nil, {1}, make([]byte, MaxPacket+2)} {
		before := b.counts.Of(EventPacketRefused)
		stream, err := conn.OpenUniStream()
		if err != nil {
			t.Fatal(err)
		}
		_, _ = stream.Write(data) // the other end stops reading
		_ = stream.Close()        // as above
		kit.Eventually(t, "packet refused", func() bool { return b.counts.Of(EventPacketRefused) > before })
	}
	if stream, err := conn.OpenStream(); err == nil {
		_ = stream.Close() // without a kind
	}
	kit.Eventually(t, "stream refused", func() bool { return b.counts.Of(EventStreamRefused) > 0 })
	if !b.Up("evil") {
		t.Error("a bad packet ended the link: others could be blamed for it")
	}
}

func TestJoin(t *testing.T) {
	ca := newAuthority(t)
	b := start(t, ca.member(t, "b", time.Hour), func(c *Config) {
		c.Join = func(_ context.Context, conn *JoinConn) {
			question, _ := io.ReadAll(conn) // the test sees what is missing
			_, _ = conn.Write(append(question, " in"...))
		}
	})
	shut := start(t, ca.member(t, "shut", time.Hour))
	pin := func(chain []*x509.Certificate) error {
		if len(chain) != 2 || !chain[1].Equal(ca.cert) {
			return errors.New("another cluster")
		}
		return chain[0].CheckSignatureFrom(chain[1])
	}
	conn, err := DialJoin(t.Context(), b.LocalAddr().String(), pin)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Write([]byte("let me")); err != nil {
		t.Fatal(err)
	}
	_ = conn.Stream.Close() // the answer says if the question came
	got, err := io.ReadAll(conn)
	if err != nil || string(got) != "let me in" {
		t.Errorf("answer %q, %v", got, err)
	}
	_ = conn.Close() // it was all read

	notPinned := errors.New("not pinned")
	_, err = DialJoin(t.Context(), b.LocalAddr().String(), func([]*x509.Certificate) error { return notPinned })
	if !errors.Is(err, notPinned) {
		t.Errorf("a member that is not pinned: %v", err)
	}
	_, err = DialJoin(t.Context(), shut.LocalAddr().String(), pin)
	if refusal, ok := errors.AsType[*quic.TransportError](err); !ok || !refusal.Remote {
		t.Errorf("a node that admits no nodes: %v", err)
	}
	if len(b.liveLinks()) != 0 {
		t.Error("a stranger has a link")
	}
}

func TestJoinsAreBounded(t *testing.T) {
	ca := newAuthority(t)
	hold := make(chan struct{})
	b := start(t, ca.member(t, "b", time.Hour), func(c *Config) {
		c.Join = func(ctx context.Context, _ *JoinConn) {
			select {
			case <-hold:
			case <-ctx.Done():
			}
		}
	})
	trusting := func([]*x509.Certificate) error { return nil }
	for range maxJoins + 2 {
		conn, err := DialJoin(t.Context(), b.LocalAddr().String(), trusting)
		if closed, ok := errors.AsType[*quic.ApplicationError](err); ok && closed.Remote {
			continue // the refusal has arrived before the stream was open
		}
		if err != nil {
			t.Fatal(err)
		}
		defer conn.release()
		_, _ = conn.Write([]byte("x")) // refusal is counted
	}
	kit.Eventually(t, "joins beyond the bound are refused", func() bool { return b.counts.Of(EventJoinRefused) == 2 })
	close(hold)
}
