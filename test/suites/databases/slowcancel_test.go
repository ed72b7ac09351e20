// SPDX-License-Identifier: Apache-2.0

//go:build linux

package databases

import (
	"context"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// startSilenceable returns an address that leads to a server. Connections that begin while silent is set get no answer.
func startSilenceable(t *testing.T, server string, silent *atomic.Bool) string {
	l := kit.Must(net.Listen("tcp", "127.0.0.1:0"))(t)

	peers.Serve(t, l, func(client net.Conn) {
		if silent.Load() {
			<-t.Context().Done()
			return
		}

		if up, err := net.Dial("tcp", server); err == nil {
			context.AfterFunc(t.Context(), func() { up.Close() })
			go func() { _, _ = io.Copy(up, client) }()
			_, _ = io.Copy(client, up)
		}
	})
	return l.Addr().String()
}

// An upgrade holds back new orders, and cuts off those that take too long. So a kill must stop waiting for its cancel.
func testUpgradeDuringASlowCancel(t *testing.T, f *fixture) {
	var silent atomic.Bool
	s := service{name: "silent", upstream: startSilenceable(t, f.db.Addr, &silent), extra: ", dial_timeout: 1m"}
	a := f.startAgent(t, harness.Config{}, s)
	c := a.newClient(t, cell{ownPort, s})
	release := f.blockWrites(t)
	write := c.beginWrite(t)

	silent.Store(true)
	operator := a.Operator()
	kill := operator.Background(t, operator.Command(t, "kill", c.session, "--wait", "1m"))
	write.finish(t)
	a.Upgrade(t)

	<-kill.Exited()
	if !strings.Contains(kill.Output(), "1 statement may still be running") {
		t.Errorf("the kill has no report: %s", kill.Output())
	}
	release(1)
}
