// SPDX-License-Identifier: Apache-2.0

//go:build linux

package bpf

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
)

// endedUpstream returns the upstream connection of a session that has ended.
func (r *rig) endedUpstream() pair {
	r.t.Helper()
	p := r.connect("tcp4")
	r.open(1, time.Hour)
	p.sock = r.proxy.do(order{Do: "tag", Conn: p.conn, Number: 1, Leg: session.UpstreamLeg}).Socket
	r.proxy.do(order{Do: "end", Number: 1})
	return p
}

func TestHoldDelaysTheSweepOnce(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	for name, w := range map[string]*walker{"this kernel": &r.objects.walker, "before 6.5": {list: r.objects.list}} {
		p := r.endedUpstream()
		began := time.Now()
		r.proxy.do(order{Do: "hold", Conn: p.conn})
		kit.Eventually(t, "the socket is swept after the hold", func() bool {
			r.proxy.refused(os.ErrExist, order{Do: "hold", Conn: p.conn})
			done, err := w.Sweep()
			if err != nil {
				t.Fatal(err)
			}
			return len(done) > 0
		})
		if took := time.Since(began); took < session.CancelTimeout {
			t.Errorf("%s: swept after %v", name, took)
		}
		r.proxy.refused(ErrGone, order{Do: "hold", Conn: p.conn})
	}
}

func TestHeldSocketOnlyReceivesAndOnlyForASecond(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	p := r.endedUpstream()
	r.proxy.do(order{Do: "hold", Conn: p.conn})
	r.proxy.refused(unix.EINVAL, order{Do: "goodbye", Conn: p.conn})

	receives := func() bool {
		_, err := p.far.Write([]byte{1})
		return err == nil && r.proxy.try(order{Do: "read", Conn: p.conn, Bytes: 1}).Bytes == 1
	}
	if !receives() {
		t.Error("nothing arrives during the hold")
	}

	r.proxy.try(order{Do: "write", Conn: p.conn, Bytes: 1})
	_ = p.far.SetReadDeadline(time.Now().Add(session.CancelTimeout))
	if n, _ := p.far.Read(make([]byte, 1)); n > 0 {
		t.Error("payload leaves during the hold")
	}
	if receives() {
		t.Error("payload arrives after the hold")
	}

	kit.Eventually(t, "payload arrives after a renewal", func() bool {
		r.proxy.do(order{Do: "renew", Conn: p.conn})
		return receives()
	})
	kit.Eventually(t, "the renewal lapses", func() bool {
		done, _ := r.objects.walker.Sweep()
		return len(done) > 0
	})
	_ = p.far.SetReadDeadline(time.Now().Add(session.CancelTimeout))
	if n, _ := p.far.Read(make([]byte, 1)); n > 0 {
		t.Error("payload leaves after a renewal")
	}
}

func TestHoldIsForUpstreamsOnly(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	p := r.connect("tcp4")
	r.open(1, time.Hour)
	r.proxy.refused(unix.EINVAL, order{Do: "hold", Conn: p.conn}) // not tagged
	r.tag(&p, 1, 0)
	r.proxy.do(order{Do: "end", Number: 1})
	r.proxy.refused(unix.EINVAL, order{Do: "hold", Conn: p.conn})
}

func TestBreakGlassIgnoresHolds(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	pinned, err := OpenPinned(filepath.Base(r.objects.pins.path))
	if err != nil {
		t.Fatal(err)
	}
	defer pinned.Close()
	p := r.endedUpstream()
	r.proxy.do(order{Do: "hold", Conn: p.conn})
	report, err := pinned.End(func(PinnedSession) bool { return true })
	if err != nil || len(report.Destroyed) != 1 || !reset(t, p) {
		t.Errorf("the held socket was not reset: %+v, %v", report, err)
	}
}
