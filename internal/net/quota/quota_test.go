// SPDX-License-Identifier: Apache-2.0

package quota

import (
	"fmt"
	"net/netip"
	"testing"
	"time"
)

// clock is a clock that tests set.
type clock struct{ at time.Time }

func (c *clock) now() time.Time { return c.at }

func newSlots(total, perSource int) (*Slots[string], *clock) {
	c := &clock{time.Unix(1, 0)}
	return NewSlots[string](Limits{Total: total, PerSource: perSource, Grace: time.Second}, c.now), c
}

func addr(s string, args ...any) netip.Addr { return netip.MustParseAddr(fmt.Sprintf(s, args...)) }

func TestSourceOf(t *testing.T) {
	for in, want := range map[string]string{
		"192.0.2.1": "192.0.2.1/32", "::ffff:192.0.2.1": "192.0.2.1/32", "2001:db8:1:2:3::4": "2001:db8:1:2::/64", "fe80::1%eth0": "fe80::/64",
	} {
		if got := SourceOf(netip.MustParseAddr(in)); got.String() != want {
			t.Errorf("SourceOf(%s) = %s, want %s", in, got, want)
		}
	}
	if got := SourceOf(netip.Addr{}); got != (netip.Prefix{}) {
		t.Errorf("SourceOf(the zero Addr) = %s", got)
	}
}

// However many slots one user's network takes, clients from other networks get one at once.
func TestOneNetworkCannotTakeAllSlots(t *testing.T) {
	for name, attacker := range map[string]func(i int) netip.Addr{
		"an address":     func(int) netip.Addr { return addr("192.0.2.1") },
		"16 addresses":   func(i int) netip.Addr { return addr("192.0.2.%d", i%16) },
		"an IPv6 /64":    func(i int) netip.Addr { return addr("2001:db8::%x", i) },
		"an IPv6 /60":    func(i int) netip.Addr { return addr("2001:db8:0:%x::1", i%16) },
		"an IPv6 /48":    func(i int) netip.Addr { return addr("2001:db8:0:%x::1", i) },
		"four IPv6 /48s": func(i int) netip.Addr { return addr("2001:db8:%x:%x::1", i%4, i) },
	} {
		t.Run(name, func(t *testing.T) {
			p, _ := newSlots(128, 16)
			for i := range 1000 {
				p.Acquire(attacker(i), "attacker")
			}
			for i := range 8 {
				for _, friend := range []netip.Addr{addr("198.51.100.%d", i), addr("2001:db8:f0%x::1", i)} {
					slot, evicted := p.Acquire(friend, "friend")
					if slot == nil || evicted != nil && evicted.Holder != "attacker" {
						t.Fatalf("%s got %+v for %+v", friend, slot, evicted)
					}
				}
			}
			for i := range 1000 {
				if _, evicted := p.Acquire(attacker(i), "attacker"); evicted != nil && evicted.Holder != "attacker" {
					t.Fatal("a friend was evicted")
				}
			}
			if n := p.Len(); n > 128 {
				t.Errorf("%d slots", n)
			}
		})
	}
}

// Within the network of an Internet provider, the customer with the most slots loses one.
func TestNeighboursShareFairly(t *testing.T) {
	p, _ := newSlots(64, 64)
	p.Acquire(addr("2001:db8:0:100::1"), "neighbour")
	for i := range 100 {
		p.Acquire(addr("2001:db8:0:2%02x::1", i), "attacker")
	}
	if slot, evicted := p.Acquire(addr("2001:db8:0:300::1"), "other"); slot == nil || evicted == nil || evicted.Holder != "attacker" {
		t.Errorf("%+v was evicted", evicted)
	}
}

// Clients of one source keep their slots for the grace time. After that, they can evict each other.
func TestGraceTime(t *testing.T) {
	p, c := newSlots(8, 2)
	a := addr("192.0.2.1")
	first, _ := p.Acquire(a, "first")
	p.Acquire(a, "second")
	if slot, _ := p.Acquire(a, "third"); slot != nil {
		t.Fatal("a slot was taken away at once")
	}
	c.at = c.at.Add(time.Second)
	first.Renew()
	if slot, evicted := p.Acquire(a, "third"); slot == nil || evicted == nil || evicted.Holder != "second" {
		t.Errorf("%+v was evicted, want the one without progress", evicted)
	}
	if p.AcquireFree(a, "fourth") != nil {
		t.Error("AcquireFree returned a slot although none is free")
	}
}

// If more sources than there are slots want one each, the oldest one is evicted.
func TestOldestIsEvicted(t *testing.T) {
	p, c := newSlots(4, 2)
	for i := range 20 {
		c.at = c.at.Add(time.Second)
		if _, evicted := p.Acquire(addr("192.0.2.%d", i), fmt.Sprint(i)); i >= 4 && evicted.Holder != fmt.Sprint(i-4) {
			t.Fatalf("%d evicted %s", i, evicted.Holder)
		}
	}
}

func TestReleaseFreesEverything(t *testing.T) {
	p, _ := newSlots(4, 4)
	var slots []*Slot[string]
	for _, a := range []netip.Addr{addr("192.0.2.1"), addr("2001:db8::1"), addr("2001:db8:0:1::1"), {}, addr("192.0.2.1"), addr("192.0.2.2")} {
		if slot, _ := p.Acquire(a, ""); slot != nil {
			slots = append(slots, slot)
		}
	}
	for _, slot := range slots {
		slot.Release()
		slot.Release()
		slot.Renew()
	}
	if p.Len() != 0 || len(p.networks) != 0 {
		t.Errorf("%d slots and %v are left", p.Len(), p.networks)
	}
}

func BenchmarkTakeWhenFull(b *testing.B) {
	p := NewSlots[int](Limits{Total: 1024, PerSource: 64}, nil)
	for i := range b.N {
		p.Acquire(addr("10.0.%d.%d", i>>8&255, i&255), i)
	}
}
