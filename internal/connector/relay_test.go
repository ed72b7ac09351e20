// SPDX-License-Identifier: Apache-2.0

//go:build linux

package connector

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/internal/tunnel/filler"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

func socketPair(t *testing.T) (dialled, accepted *net.TCPConn) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	dialled, err = net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))
	if err == nil {
		accepted, err = l.AcceptTCP()
	}
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []*net.TCPConn{dialled, accepted} {
		t.Cleanup(func() { c.Close() })
		_ = c.SetDeadline(time.Now().Add(kit.Patience))
	}
	return dialled, accepted
}

func TestALateFillerDropsNothingOfACompleteAnswer(t *testing.T) {
	const size = 256 << 10 // more than the member's socket holds, and less than both
	toMember, atMember := socketPair(t)
	toServer, server := socketPair(t)
	authority := selfsigned.NewAuthority(t)
	authority.Issue(t, "member")
	pair, err1 := tls.LoadX509KeyPair(authority.File("member.pem"), authority.File("member.key"))
	resets, err2 := newResets()
	if err := errors.Join(err1, err2, toMember.SetWriteBuffer(size), atMember.SetReadBuffer(size/8)); err != nil {
		t.Fatal(err)
	}
	defer resets.epoll.Close()

	r := newRelay(tls.Client(newMemberConn(toMember), &tls.Config{InsecureSkipVerify: true}), toServer, dialout.Request{})
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { _ = r.run(t.Context(), resets, false) }) // the member's reads fail, too
	running.Go(func() {
		_, _ = server.Write(make([]byte, size))
		_ = server.CloseWrite()
	})

	member := tls.Server(atMember, &tls.Config{Certificates: []tls.Certificate{pair}})
	err := dialout.Receive(member, dialout.MaxFromConnector, new(dialout.Answer))
	if err := errors.Join(err, member.CloseWrite()); err != nil {
		t.Fatal(err)
	}
	kit.Eventually(t, "the end of both streams", func() bool {
		return tcpstate.Of(toServer).Closed && r.open.Load() == 0
	})

	_ = atMember.SetWriteDeadline(time.Time{}) // CloseWrite has set one
	if _, err := io.WriteString(atMember, filler.Record); err != nil {
		t.Fatal(err)
	}
	if n, err := io.Copy(io.Discard, member); n != size || err != nil {
		t.Errorf("the member got %d bytes: %v", n, err)
	}
}
