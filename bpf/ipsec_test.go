// SPDX-License-Identifier: Apache-2.0

//go:build linux && vm

// The tests of this file need a kernel with ESP, so test/hosts/vm/vm.sh runs them in its guests.

package bpf

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
)

// encrypt puts the packets from and to a loopback address into ESP, until the test ends.
func encrypt(t *testing.T, ip net.IP) {
	t.Helper()
	const proto, mode = netlink.XFRM_PROTO_ESP, netlink.XFRM_MODE_TRANSPORT
	state := &netlink.XfrmState{Src: ip, Dst: ip, Proto: proto, Mode: mode, Spi: 256,
		Crypt: &netlink.XfrmStateAlgo{Name: "cbc(aes)", Key: make([]byte, 16)},
		Auth:  &netlink.XfrmStateAlgo{Name: "hmac(sha256)", Key: make([]byte, 32)}}
	err := errors.Join(os.WriteFile("/proc/sys/net/ipv4/conf/lo/disable_xfrm", []byte("0"), 0), netlink.XfrmStateAdd(state))
	for _, dir := range []netlink.Dir{netlink.XFRM_DIR_OUT, netlink.XFRM_DIR_IN} {
		err = errors.Join(err, netlink.XfrmPolicyAdd(&netlink.XfrmPolicy{Src: netlink.NewIPNet(ip), Dst: netlink.NewIPNet(ip),
			Dir: dir, Tmpls: []netlink.XfrmPolicyTmpl{{Src: ip, Dst: ip, Proto: proto, Mode: mode}}}))
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(netlink.XfrmPolicyFlush(), netlink.XfrmStateFlush(proto)); err != nil {
			t.Error(err)
		}
	})
}

// ended returns a connection whose session has ended.
func (r *rig) ended(network string, leg session.Leg) pair {
	p := r.connect(network)
	r.open(1, time.Hour)
	r.proxy.do(order{Do: "tag", Conn: p.conn, Number: 1, Leg: leg})
	r.proxy.do(order{Do: "end", Number: 1})
	return p
}

func TestIPsec(t *testing.T) {
	encrypt(t, net.IPv4(127, 0, 0, 1))
	encrypt(t, net.IPv6loopback)
	r := newRig(t)
	for _, network := range []string{"tcp4", "tcp6"} {
		t.Log(network)
		r.resetsPass(network)
		r.payloadIsNoReset(network)
		r.onlyTheGoodbyePasses(network)
	}
}

func (r *rig) resetsPass(network string) {
	disconnected, destroyed := r.ended(network, session.UpstreamLeg), r.ended(network, session.UpstreamLeg)
	r.proxy.do(order{Do: "disconnect", Conn: disconnected.conn})
	r.proxy.refused(ErrGone, order{Do: "hold", Conn: disconnected.conn})
	if _, err := r.objects.Sweep(); err != nil {
		r.t.Fatal(err)
	}
	for _, p := range []pair{disconnected, destroyed} {
		if err := receive(p.far, kit.Patience); !errors.Is(err, unix.ECONNRESET) {
			r.t.Fatalf("the peer gets no reset: %v", err)
		}
	}
}

// With padding, a packet with one byte or a FIN is as long as a reset.
func (r *rig) payloadIsNoReset(network string) {
	for _, o := range []order{{Do: "write", Bytes: 1}, {Do: "write", Bytes: 100_000}, {Do: "closewrite"}} {
		p := r.ended(network, session.UpstreamLeg)
		o.Conn = p.conn
		r.mustBeDropped(p, o)
		r.mustBeDropped(p, order{Do: "disconnect", Conn: p.conn})
		r.proxy.refused(unix.ECOMM, order{Do: "hold", Conn: p.conn})
	}
}

func (r *rig) onlyTheGoodbyePasses(network string) {
	p := r.ended(network, session.ClientLeg)
	began := time.Now()
	r.proxy.do(order{Do: "goodbye", Conn: p.conn})
	r.proxy.try(order{Do: "write", Conn: p.conn, Bytes: 512})
	if time.Since(began) >= 200*time.Millisecond {
		r.t.Log("too slow to test the goodbye")
		return
	}
	_ = p.far.SetReadDeadline(time.Now().Add(kit.Patience)) // the read fails, too
	if _, err := io.ReadFull(p.far, make([]byte, 512)); err != nil {
		r.t.Fatalf("the goodbye: %v", err)
	}
	r.mustBeDropped(p, order{Do: "write", Conn: p.conn, Bytes: 1})
}

func (r *rig) mustBeDropped(p pair, o order) {
	r.proxy.do(o)
	if err := receive(p.far, 50*time.Millisecond); !errors.Is(err, os.ErrDeadlineExceeded) {
		r.t.Fatalf("%s of %d bytes has reached the peer: %v", o.Do, o.Bytes, err)
	}
}
