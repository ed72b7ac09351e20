// SPDX-License-Identifier: Apache-2.0

//go:build linux

package reaper

import (
	"log/slog"
	"net"
	"testing"

	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakemarks"
)

// A node trusts Status.Empty while a connector is offline, so it can't wait for the next collection.
func TestNewConnectionEndsTheEmptinessOfALogin(t *testing.T) {
	sshd := kit.Must(net.Listen("tcp", "127.0.0.1:0"))(t)
	defer sshd.Close()
	conn := kit.Must(net.Dial("tcp", sshd.Addr().String()))(t)
	defer conn.Close()
	defer kit.Must(sshd.Accept())(t).Close()
	socket := kit.Must(conn.(*net.TCPConn).File())(t)
	defer socket.Close()

	kernel := fakemarks.New()
	k := NewKeeper(kernel, bpf.Now, slog.New(slog.DiscardHandler))
	k.Use(map[string]Service{"box": {Upstream: sshd.Addr().String()}})
	kit.Check(t, kernel.Put(ann, "box", nil))
	kit.Check(t, k.collect())
	isEmpty := func() bool { return kit.Must(k.list(false))(t)[0].Empty }
	if !isEmpty() {
		t.Fatal("a login without connections isn't empty")
	}

	if joined := kit.Must(k.claim(int(socket.Fd()), request{service: "box", login: ann}))(t); joined != ann || isEmpty() {
		t.Errorf("the connection joined login %d, and it is empty: %t", joined, isEmpty())
	}
}
