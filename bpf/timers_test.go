// SPDX-License-Identifier: Apache-2.0

//go:build linux

package bpf

import (
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
)

func TestNoShortTimersBeforeADeadline(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	p := r.connect("tcp4")
	r.open(1, 9*time.Second)
	r.tag(&p, 1, 0)

	if _, err := r.objects.List(); err != nil {
		t.Fatal(err)
	}
	if ms := r.proxy.do(order{Do: "timeout", Conn: p.conn}).Bytes; ms != int(tcpstate.MaxPause.Milliseconds()) {
		t.Errorf("the user timeout is %d ms", ms)
	}
}
