// SPDX-License-Identifier: Apache-2.0

//go:build linux

package bpf

import (
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

func TestDeadlineOfASocketMovesUntilItHasPassed(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	later := r.open(1, time.Hour)
	move := func(p pair, to session.Instant) order { return order{Do: "movesocket", Conn: p.conn, Deadline: to} }

	putOff := r.connect("tcp4")
	lifted := r.connect("tcp4")
	cut := r.connect("tcp4")
	first := Now().Add(2 * time.Second)
	r.tag(&putOff, 1, first)
	r.tag(&lifted, 1, first)
	r.proxy.do(move(putOff, later))
	r.proxy.do(move(lifted, 0))

	r.tag(&cut, 1, 0)
	r.proxy.do(move(cut, Now()))
	r.proxy.refused(ErrGone, move(cut, later))
	r.proxy.refused(ErrGone, move(cut, 0))
	if r.passes(cut) {
		t.Error("payload passes after the new deadline")
	}

	passed(first)
	if !r.passes(putOff) || !r.passes(lifted) {
		t.Error("a connection has ended at its old deadline")
	}
}
