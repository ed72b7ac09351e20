// SPDX-License-Identifier: Apache-2.0

//go:build linux

package upgrade

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"net"
	"net/http"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// Behind a load balancer, the report of a lost tunnel reaches any node.
func TestLostTunnelEndsInAnOldProcessOfAnotherNode(t *testing.T) {
	t.Parallel()
	r := start(t, options{nodes: 2})
	asked := r.nodes[0]
	serving := r.nodes[1]
	alice := mustUser(t, serving, "alice")
	mallory := mustUser(t, asked, "mallory")

	dial := func(to *harness.Node) (net.Conn, error) { return r.net.Switch.Dial("", to.Gateway, harness.Timeout) }

	open := func() *tls.Conn {
		raw := kit.Must(dial(serving))(t)
		t.Cleanup(func() { raw.Close() })

		config := alice.tls("stream", tls.VersionTLS13)
		config.NextProtos = []string{"curfew"}
		conn := tls.Client(raw, config)
		probe.MustWork(t, conn)
		return conn
	}
	report := func(by *user, conn *tls.Conn) (status int) {
		id := session.TunnelIDOf(conn.ConnectionState())
		body := kit.Must(json.Marshal(api.LostTunnels{Tunnels: []session.TunnelID{id}, AllNodes: true}))(t)

		client := http.Client{Transport: &http.Transport{DisableKeepAlives: true,
			TLSClientConfig: by.tls("", tls.VersionTLS13),
			DialContext:     func(context.Context, string, string) (net.Conn, error) { return dial(asked) }}}
		answer, err := client.Post("https://"+asked.Gateway+api.PathLostTunnels, "application/json", bytes.NewReader(body))
		kit.Check(t, err)
		kit.Check(t, answer.Body.Close())
		return answer.StatusCode
	}

	lost := open()
	good := open()
	mustUpgrade(t, serving)

	if status := report(mallory, lost); status != http.StatusOK || probe.IsCut(t, lost) {
		t.Errorf("another user's report has status %d, or has ended the tunnel", status)
	}
	if status := report(alice, lost); status != http.StatusOK || !probe.IsCut(t, lost) || probe.IsCut(t, good) {
		t.Errorf("alice's report has status %d, or has not ended just that tunnel", status)
	}
}
