// SPDX-License-Identifier: Apache-2.0

//go:build linux

package explain

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// serveEcho starts a server on a host, and returns its listener as a file.
func serveEcho(t *testing.T, host *network.Host, address string) *os.File {
	t.Helper()
	l := kit.Must(host.Listen(address))(t)
	file := kit.Must(l.File())(t)
	t.Cleanup(func() { file.Close() })

	peers.Serve(t, l, peers.Echo)
	return file
}

func dialFrom(t *testing.T, host *network.Host, address string) (c net.Conn) {
	t.Helper()
	kit.Check(t, host.Do(func() (err error) {
		c, err = net.DialTimeout("tcp", address, harness.Timeout)
		return err
	}))
	t.Cleanup(func() { c.Close() })
	return c
}

// doctorOn runs doctor --strict on a host, and returns its exit code. Each pattern must match. The user of the tests'
// connectors has the name that the package gives it.
func doctorOn(t *testing.T, host *network.Host, a *harness.Agent, patterns ...string) int {
	t.Helper()
	passwd := filepath.Join(t.TempDir(), "passwd")
	kit.Check(t, os.WriteFile(passwd, []byte("root:x:0:0::/:\ncurfew-connector:x:28444:28444::/:\n"), 0o644))

	var out bytes.Buffer
	cmd := a.NewLaptop(t).Exec(t, "unshare", "--mount",
		"sh", "-c", `mount --bind "$0" /etc/passwd && exec "$@"`, passwd,
		a.Program, "--socket", a.Socket, "doctor", "--strict")
	cmd.Stdout = &out
	cmd.Stderr = &out
	_ = host.Do(cmd.Run) // the exit code depends on the kernel
	t.Log("\n" + out.String())

	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).Match(out.Bytes()) {
			t.Errorf("the output lacks %q", pattern)
		}
	}
	return cmd.ProcessState.ExitCode()
}

func TestWaysAroundCurfew(t *testing.T) {
	t.Parallel()
	kit.Need(t, kit.Mounts)
	hosts := harness.NewNetwork(t, 3)
	server, member, laptop := hosts.Hosts[0], hosts.Hosts[1], hosts.Hosts[2]

	serveEcho(t, server, "[::]:7001")
	serveEcho(t, server, "127.0.0.1:7002")
	kit.Check(t, serveEcho(t, server, hosts.Addr(0)+":7002").Chown(1234, 1234)) // another user's server
	serveEcho(t, laptop, "0.0.0.0:7001")

	early := []net.Conn{dialFrom(t, laptop, hosts.Addr(0)+":7001"), dialFrom(t, server, "[::1]:7001"),
		dialFrom(t, member, hosts.Addr(0)+":7001"), dialFrom(t, laptop, hosts.Addr(0)+":7002")}
	cluster := harness.StartCluster(t, harness.ClusterConfig{Nodes: 2, Net: hosts, Services: fmt.Sprintf(`
  - {name: db, upstream: '%s:7001', allow: true}
  - {name: cache, upstream: '127.0.0.1:7002', local: true, allow: true}
  - {name: far, upstream: '%s:7001', allow: true}
`, hosts.Addr(0), hosts.Addr(2))})
	a, other := cluster.Nodes[0].Agent, cluster.Nodes[1].Agent

	expect(t, other.Curfew(t, "explain", "db"), 0, a.Name+": the upstream listens on [::]:7001", other.Name+": not checked")
	expect(t, a.Curfew(t, "explain", "cache"), 0, "only listens on loopback")
	expect(t, other.Curfew(t, "explain", "cache"), 0, "not checked: its server isn't listening")

	with := doctorOn(t, server, a, `connections to db +note +3 over TCP`, "1 from "+hosts.Addr(2)+` \(idle for \d`,
		"1 from user root on this host", "1 from node "+other.Name, `connections to cache\S* +note +none over TCP right now`,
		`connections to far +note +not checked`, `only way to db +note .* check the firewall`)

	for _, c := range early {
		c.Close()
	}
	if without := doctorOn(t, server, a, `connections to db +note +none over TCP right now`); with != without {
		t.Errorf("exit code %d with direct connections, and %d without", with, without)
	}
}

func TestConnectionsThroughCurfewAreNotDirect(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	kit.Need(t, kit.Mounts)
	hosts := harness.NewNetwork(t, 1)
	host := hosts.Hosts[0]
	serveEcho(t, host, "127.0.0.1:7001")

	// The gateway has the server's port, at another address.
	a := harness.Start(t, harness.Config{Host: host, Gateway: hosts.Addr(0) + ":7001",
		Extra: "sessions: {connections: 2000}" + harness.OwnCluster(t), Services: `
  - {name: db, upstream: '127.0.0.1:7001', allow: true}
  - {name: behind, upstream: '127.0.0.1:7001', connectors: {}, allow: true}
`})
	_, alice := a.CreateSession(t, "alice", time.Hour)
	connect := func(service string) {
		l := link{tls.Client(dialFrom(t, host, a.Gateway), alice.TLS(t, service, "curfew"))}
		if !l.works(t) {
			t.Fatal("no connection to", service)
		}
	}

	connect("db")
	a.Upgrade(t)
	(&harness.Connector{Token: a.ConnectorToken(t, "web1"), Host: host, Allow: []string{"127.0.0.1:7001"}}).Start(t)
	a.WaitConnector(t, "web1")
	connect("behind.web1")
	for range 1500 {
		connect("db")
	}

	doctorOn(t, host, a, `connections to db +note +none over TCP right now`)
	expect(t, a.Curfew(t, "explain", "db"), 0, "only listens on loopback")
	expect(t, a.Curfew(t, "explain", "behind.web1"), 0, "not checked: the upstream is behind a connector")
}
