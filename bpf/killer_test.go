// SPDX-License-Identifier: Apache-2.0

//go:build linux

package bpf

import (
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
)

// acceptTagged accepts o.Bytes connections and tags them for session o.Number.
func (p *proxyState) acceptTagged(o order) ([]session.Socket, error) {
	socks := make([]session.Socket, o.Bytes)
	for i := range socks {
		c, err := p.listeners[len(p.listeners)-1].AcceptTCP()
		if err != nil {
			return nil, err
		}
		if socks[i], err = p.tagger.Tag(c, o.Number, session.ClientLeg, 0); err != nil {
			return nil, err
		}
		p.conns = append(p.conns, c)
	}
	return socks, nil
}

// dialMany makes o.Bytes connections to o.Addr.
func (p *proxyState) dialMany(o order) error {
	for range o.Bytes {
		d := net.Dialer{}
		d.SetMultipathTCP(false)
		c, err := d.Dial(o.Network, o.Addr)
		if err != nil {
			return err
		}
		p.conns = append(p.conns, c.(*net.TCPConn))
	}
	return nil
}

// closeDead closes the connections that are no longer established, to get their descriptors back.
func (p *proxyState) closeDead() {
	p.conns = slices.DeleteFunc(p.conns, func(c *net.TCPConn) bool {
		var info *unix.TCPInfo
		err := control(c, func(fd int) (err error) {
			info, err = unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
			return err
		})
		if err == nil && info.State == unix.BPF_TCP_ESTABLISHED {
			return false
		}
		_ = c.Close() // it is dead
		return true
	})
}

// crowd has many tagged connections of a proxy in a network namespace of its own. Another process has the far ends,
// because a process can have only 20,000 files here.
type crowd struct {
	*rig
	addr   string
	far    *proxyProcess
	killer *Killer
	number uint64 // the crowd's session
	socks  map[uint64]session.Socket
}

func newCrowd(b testing.TB, r *rig, far *proxyProcess) *crowd {
	c := &crowd{rig: r, far: far, socks: map[uint64]session.Socket{}}
	c.addr = c.proxy.do(order{Do: "listen", Network: "tcp4", Addr: "127.0.0.1:0"}).Addr
	d := newDestroyer(b)
	var err error
	if c.killer, err = NewKiller(d, c.cgroup); err != nil {
		b.Fatal(err)
	}
	return c
}

// fill brings the crowd up to n connections.
func (c *crowd) fill(n int) {
	c.t.Helper()
	missing := n - len(c.socks)
	if missing == n {
		c.number++
		c.open(c.number, time.Hour)
	}
	c.proxy.do(order{Do: "closedead"})
	c.far.do(order{Do: "closedead"})
	if err := c.proxy.in.Encode(order{Do: "acceptn", Number: c.number, Bytes: missing}); err != nil {
		c.t.Fatal(err)
	}
	c.far.do(order{Do: "dialn", Network: "tcp4", Addr: c.addr, Bytes: missing})
	var a answer
	if err := c.proxy.out.Decode(&a); err != nil || a.Err != "" {
		c.t.Fatal(err, a.Err)
	}
	for _, s := range a.Sockets {
		c.socks[s.Cookie] = s
	}
}

// take removes n sockets from the crowd and returns them.
func (c *crowd) take(n int) []session.Socket {
	var out []session.Socket
	for cookie, s := range c.socks {
		if len(out) == n {
			break
		}
		out = append(out, s)
		delete(c.socks, cookie)
	}
	return out
}

// kill returns the time of a verified kill of n sockets.
func (c *crowd) kill(n int) time.Duration {
	c.t.Helper()
	victims := c.take(n)
	if len(c.socks) == 0 { // the whole session
		c.proxy.do(order{Do: "end", Number: c.number})
	}
	start := time.Now()
	outcomes, err := c.killer.Kill(victims)
	took := time.Since(start)
	if err != nil {
		c.t.Fatal(err)
	}
	for _, o := range outcomes {
		if o != Destroyed {
			c.t.Fatalf("outcome %v", o)
		}
	}
	return took
}

// ssKill returns the time in which ss -K kills n sockets. It does not verify anything.
func (c *crowd) ssKill(n int) time.Duration {
	c.t.Helper()
	victims := c.take(n)
	args := []string{"-K", "-t", "-n", "-H", "src", c.addr}
	if len(c.socks) > 0 {
		var ports []string
		for _, s := range victims {
			ports = append(ports, "dport = :"+strconv.Itoa(int(s.Tuple.Remote.Port())))
		}
		args = append(args, "and", "( "+strings.Join(ports, " or ")+" )")
	} else {
		args = append(args, "and", "dport != :0")
	}
	cmd := exec.Command("ss", args...)
	start := time.Now()
	out, err := cmd.Output()
	took := time.Since(start)
	// ss lists the sockets in several steps and destroys them meanwhile. So it can miss one of thousands.
	if killed := strings.Count(string(out), "\n"); err != nil || killed < n-n/100 {
		c.t.Fatalf("ss -K: %v, %d lines, want %d", err, killed, n)
	}
	return took
}

// BenchmarkKill compares Curfew with ss -K, in alternating rounds of one run. It kills 1, 100 and all of 10,000
// connections. Only Curfew looks the sockets up first and verifies the result. The ratio is more reliable than the
// times.
func BenchmarkKill(b *testing.B) {
	const size = 10_000
	r, host := newNamespaceRig(b)
	var far *proxyProcess
	if err := host.Do(func() error { far = startProxy(b, r.cgroup); return nil }); err != nil {
		b.Fatal(err)
	}
	for _, k := range []struct{ n, rounds int }{{1, 25}, {100, 15}, {size, 5}} {
		b.Run(fmt.Sprintf("%d", k.n), func(b *testing.B) {
			err := host.Do(func() error {
				c := newCrowd(b, &rig{t: b, objects: r.objects, cgroup: r.cgroup, proxy: r.proxy}, far)
				var ours, theirs []time.Duration
				for range k.rounds {
					c.fill(size)
					ours = append(ours, c.kill(k.n))
					c.fill(size)
					theirs = append(theirs, c.ssKill(k.n))
				}
				c.proxy.try(order{Do: "end", Number: c.number}) // it may have ended
				if _, err := c.objects.Sweep(); err != nil {
					return err
				}
				report(b, ours, theirs)
				return nil
			})
			if err != nil {
				b.Fatal(err)
			}
		})
	}
}

// report prints the medians. The time of an iteration includes the set-up, so it means nothing.
func report(b *testing.B, ours, theirs []time.Duration) {
	slices.Sort(ours)
	slices.Sort(theirs)
	o, t := ours[len(ours)/2], theirs[len(theirs)/2]
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(o.Microseconds()), "kill-us")
	b.ReportMetric(float64(t.Microseconds()), "ss-us")
	b.ReportMetric(float64(o)/float64(t), "ratio")
}

func TestKillerRefusesStrangers(t *testing.T) {
	t.Parallel()
	r, d := newRig(t), newDestroyer(t)
	k, err := NewKiller(d, r.cgroup)
	if err != nil {
		t.Fatal(err)
	}
	r.open(1, time.Hour)
	tagged, untagged := r.connect("tcp4"), r.connect("tcp4")
	r.tag(&tagged, 1, 0)
	_, _, stranger := loopback(t, listenTCP(t, "tcp4", "127.0.0.1:0"))
	gone := tagged.sock
	gone.Cookie++
	gone.Tuple.Remote = netip.AddrPortFrom(gone.Tuple.Remote.Addr(), 1)
	socks := []session.Socket{tagged.sock, r.proxy.do(order{Do: "name", Conn: untagged.conn}).Socket, stranger, gone}
	want := []Outcome{Destroyed, Destroyed, Refused, Gone} // an untagged socket of the proxy's is its own, too
	got, err := k.Kill(socks)
	if err != nil || !slices.Equal(got, want) {
		t.Fatalf("outcomes %v, %v; want %v", got, err, want)
	}
}

// On VRF hosts sockets are bound to a device. They must be found, or a kill reports them as gone.
func TestSocketBoundToDeviceIsDestroyed(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	k, err := NewKiller(newDestroyer(t), r.cgroup)
	if err != nil {
		t.Fatal(err)
	}
	r.open(1, time.Hour)
	for _, network := range []string{"tcp4", "tcp6"} {
		p := r.connect(network)
		r.proxy.do(order{Do: "bind", Conn: p.conn, Network: "lo"})
		r.tag(&p, 1, 0)
		outcomes, err := k.Kill([]session.Socket{p.sock})
		if err != nil || outcomes[0] != Destroyed || !reset(t, p) {
			t.Errorf("%s: outcomes %v, %v", network, outcomes, err)
		}
	}
}
