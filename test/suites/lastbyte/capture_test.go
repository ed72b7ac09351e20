// SPDX-License-Identifier: Apache-2.0

//go:build linux

package lastbyte

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/internal/session"
)

// packet is a captured TCP segment without a reset.
type packet struct {
	at      session.Instant
	payload int
	out     bool // it left the agent's host; otherwise it came in and has not passed the gate yet
	syn     bool // it opens a connection
}

// flow identifies a socket on the agent's host by its own address and its peer's.
type flow struct{ local, remote netip.AddrPort }

// capture records the TCP segments that the agent's host sends or receives on all its interfaces, except resets. Outgoing packets have
// passed the gate.
type capture struct {
	fd     int
	clocks []comparison // used only by run

	mu      sync.Mutex
	packets map[flow][]packet
	newest  session.Instant
	err     error

	stopping atomic.Bool
	done     chan struct{}
}

const (
	snapLength    = 128
	captureBuffer = 512 << 20
)

// onlyTCP is the capture's filter. It accepts IPv4 and IPv6 packets whose next header is TCP.
var onlyTCP = []unix.SockFilter{
	{Code: unix.BPF_LD | unix.BPF_H | unix.BPF_ABS, K: skfProtocol},
	{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.ETH_P_IP, Jf: 2},
	{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: 9},
	{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.IPPROTO_TCP, Jt: 3, Jf: 4},
	{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.ETH_P_IPV6, Jf: 3},
	{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: 6},
	{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.IPPROTO_TCP, Jf: 1},
	{Code: unix.BPF_RET, K: snapLength},
	{Code: unix.BPF_RET, K: 0},
}

// skfProtocol is the offset of the link layer's protocol in a filter (SKF_AD_OFF + SKF_AD_PROTOCOL).
const skfProtocol = 0xfffff000

func startCapture(t testing.TB, h *network.Host) *capture {
	t.Helper()
	c := &capture{packets: map[flow][]packet{}, done: make(chan struct{})}
	if err := h.Do(c.open); err != nil {
		t.Fatalf("capture: %v", err)
	}
	go func() {
		defer close(c.done)
		c.run()
	}()
	t.Cleanup(func() {
		c.stop()
		if c.err != nil {
			t.Errorf("capture: %v", c.err)
		}
	})
	return c
}

func (c *capture) open() (err error) {
	// Protocol 0 receives nothing before bind, so no packet bypasses the filter.
	if c.fd, err = unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0); err != nil {
		return err
	}
	return errors.Join(
		unix.SetsockoptInt(c.fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, captureBuffer),
		unix.SetsockoptInt(c.fd, unix.SOL_SOCKET, unix.SO_TIMESTAMPNS, 1),
		unix.SetsockoptTimeval(c.fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Usec: 50_000}),
		unix.SetsockoptSockFprog(c.fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(onlyTCP)), Filter: &onlyTCP[0]}),
		unix.Bind(c.fd, &unix.SockaddrLinklayer{Protocol: htons(unix.ETH_P_ALL)}),
	)
}

func htons(n uint16) uint16 { return n<<8 | n>>8 }

// comparison is the offset between CLOCK_REALTIME, which stamps packets, and CLOCK_BOOTTIME at one time.
type comparison struct {
	at     session.Instant
	offset time.Duration // CLOCK_BOOTTIME - CLOCK_REALTIME
}

// compareClocks compares the clocks every 10 ms, because a time service may slew CLOCK_REALTIME by 5 ms a second. A larger step fails the
// test, because the timestamps around it are wrong.
func (c *capture) compareClocks() {
	at := now()
	if n := len(c.clocks); n > 0 && at < c.clocks[n-1].at.Add(10*time.Millisecond) {
		return
	}
	offset := clockOffset()
	if n := len(c.clocks); n > 0 {
		last := c.clocks[n-1]
		if moved := offset - last.offset; moved.Abs() > time.Millisecond+at.Sub(last.at)/100 {
			c.fail(fmt.Errorf("CLOCK_REALTIME was stepped by %v while packets were stamped with it: repeat the test", -moved))
		}
	}
	c.clocks = append(c.clocks, comparison{at, offset})
}

// fromWall converts a packet's timestamp with the last comparison before it.
func (c *capture) fromWall(stamp int64) (at session.Instant) {
	for _, k := range slices.Backward(c.clocks) {
		if at = session.Instant(stamp).Add(k.offset); at >= k.at {
			break
		}
	}
	return at
}

// clockOffset returns CLOCK_BOOTTIME - CLOCK_REALTIME, from the most precise of several readings.
func clockOffset() time.Duration {
	best, width := time.Duration(0), time.Hour
	for range 20 {
		before := now()
		wall := time.Now().UnixNano()
		after := now()
		if w := after.Sub(before); w < width {
			best, width = time.Duration(before)+w/2-time.Duration(wall), w
		}
	}
	return best
}

// now returns CLOCK_BOOTTIME.
func now() session.Instant {
	var ts unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts) // never fails
	return session.Instant(ts.Nano())
}

// run records until stop.
func (c *capture) run() {
	buf, control := make([]byte, snapLength), make([]byte, 256)
	for !c.stopping.Load() {
		c.compareClocks()
		n, cn, _, from, err := unix.Recvmsg(c.fd, buf, control, 0)
		switch {
		case err == unix.EAGAIN:
			c.advance(now().Add(-50 * time.Millisecond)) // no packet came for 50 ms
		case err == unix.EINTR:
		case err != nil:
			c.fail(err)
			return
		default:
			ll, ok := from.(*unix.SockaddrLinklayer)
			at, err := c.stamp(control[:cn])
			if err != nil || !ok {
				c.fail(fmt.Errorf("packet from %v: %w", from, err))
				return
			}
			c.record(buf[:n], at, ll.Pkttype == unix.PACKET_OUTGOING)
		}
	}
}

func (c *capture) fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.err = errors.Join(c.err, err)
}

func (c *capture) advance(at session.Instant) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.newest = max(c.newest, at)
}

func (c *capture) stamp(control []byte) (session.Instant, error) {
	messages, err := unix.ParseSocketControlMessage(control)
	if err != nil {
		return 0, err
	}
	for _, m := range messages {
		if m.Header.Level == unix.SOL_SOCKET && m.Header.Type == unix.SCM_TIMESTAMPNS && len(m.Data) >= int(unsafe.Sizeof(unix.Timespec{})) {
			ts := (*unix.Timespec)(unsafe.Pointer(&m.Data[0]))
			return c.fromWall(ts.Nano()), nil
		}
	}
	return 0, errors.New("no timestamp")
}

// record records an IP packet. b begins with the IP header.
func (c *capture) record(b []byte, at session.Instant, out bool) {
	src, dst, tcp, total, ok := parseIP(b)
	if !ok {
		c.fail(fmt.Errorf("cannot parse packet: %x", b))
		return
	}
	header := int(tcp[12]>>4) * 4
	f := flow{
		netip.AddrPortFrom(src, binary.BigEndian.Uint16(tcp)),
		netip.AddrPortFrom(dst, binary.BigEndian.Uint16(tcp[2:])),
	}
	if !out {
		f.local, f.remote = f.remote, f.local
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.newest = max(c.newest, at)
	if payload := total - header; payload > 0 || tcp[13]&tcpReset == 0 {
		c.packets[f] = append(c.packets[f], packet{at: at, payload: payload, out: out, syn: tcp[13]&tcpSyn != 0})
	}
}

// Bits of a segment's flags (RFC 9293, section 3.1).
const (
	tcpSyn   = 1 << 1
	tcpReset = 1 << 2
)

// parseIP returns the TCP header with its payload, and the length of both in the packet.
func parseIP(b []byte) (src, dst netip.Addr, tcp []byte, total int, ok bool) {
	if len(b) < 20 {
		return
	}
	switch b[0] >> 4 {
	case 4:
		ihl := int(b[0]&15) * 4
		src, dst = netip.AddrFrom4([4]byte(b[12:16])), netip.AddrFrom4([4]byte(b[16:20]))
		total = int(binary.BigEndian.Uint16(b[2:])) - ihl
		tcp = b[min(ihl, len(b)):]
	case 6:
		if len(b) < 40 {
			return
		}
		src, dst = netip.AddrFrom16([16]byte(b[8:24])), netip.AddrFrom16([16]byte(b[24:40]))
		total = int(binary.BigEndian.Uint16(b[4:])) // 0 in a jumbogram: refused below
		tcp = b[40:]
	}
	return src, dst, tcp, total, len(tcp) >= 20 && total >= 20
}

// take removes the packets of a flow, and returns those of the connection that ended at a deadline. Call drained first.
//
// A later connection can get the same ports. The agent's host sends its SYN only when the old socket is gone, so no
// packet after that belongs to the old connection.
func (c *capture) take(f flow, deadline session.Instant) []packet {
	c.mu.Lock()
	defer c.mu.Unlock()

	packets := c.packets[f]
	delete(c.packets, f)

	opensNext := func(p packet) bool { return p.out && p.syn && p.at > deadline }
	if next := slices.IndexFunc(packets, opensNext); next >= 0 {
		return packets[:next]
	}
	return packets
}

// drained waits until all packets so far are recorded. The test fails if one was lost.
func (c *capture) drained(t testing.TB) {
	t.Helper()
	at := now()
	eventually(t, "the capture to catch up", func() error {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.err != nil {
			t.Fatalf("capture: %v", c.err)
		}
		if c.newest < at {
			return fmt.Errorf("it is %v behind", at.Sub(c.newest))
		}
		return nil
	})
	st, err := unix.GetsockoptTpacketStats(c.fd, unix.SOL_PACKET, unix.PACKET_STATISTICS)
	if err != nil || st.Drops > 0 {
		t.Fatalf("the capture lost %d of %d packets (%v): the result is not valid", st.Drops, st.Packets, err)
	}
}

func (c *capture) stop() {
	c.stopping.Store(true)
	<-c.done
	_ = unix.Close(c.fd) // only read from
}
