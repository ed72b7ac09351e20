// SPDX-License-Identifier: Apache-2.0

//go:build linux

package bpf

import (
	"errors"
	"testing"
	"time"

	"golang.org/x/sys/unix"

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

func TestShortTimersOfAnEarlierReleaseAreUndone(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.open(1, time.Hour)
	near, far, err := loopbackPair()
	if err != nil {
		t.Fatal(err)
	}
	defer abortAll(near, far)
	err = control(near, func(fd int) error {
		tag := curfewTag{Number: 1, TaggedBootNs: uint64(Now()), DeadlineBootNs: uint64(Now().Add(9 * time.Second)), Armed: 1}
		return errors.Join(r.objects.maps.Socks.Put(uint32(fd), &tag),
			unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, 2000))
	})
	if err != nil {
		t.Fatal(err)
	}

	if _, err := r.objects.SweepIfOverdue(); err != nil {
		t.Fatal(err)
	}

	var ms int
	err = control(near, func(fd int) (err error) {
		ms, err = unix.GetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT)
		return err
	})
	if err != nil || ms != int(tcpstate.MaxPause.Milliseconds()) {
		t.Errorf("the user timeout is %d ms: %v", ms, err)
	}
}
