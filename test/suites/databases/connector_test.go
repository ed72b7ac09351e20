// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// at returns the service that users have at a connector.
func (s service) at(connector string) service {
	s.name += "." + connector
	return s
}

// startWithConnectors starts an agent whose services all go through connectors.
func (f *fixture) startWithConnectors(t *testing.T, names []string, services ...service) (*agent, []*harness.Connector) {
	t.Helper()
	config := harness.Config{Extra: harness.OwnCluster(t) + harness.SlowHandshakes}
	allow := []string{f.db.Addr, f.db.TLSAddr}
	for _, s := range services {
		config.Services += strings.Replace(f.serviceYAML(t, s, ""), `listen: [""]`, "connectors: {}", 1)
		if s.upstream != "" {
			allow = append(allow, s.upstream)
		}
	}
	a := f.startAgent(t, config)
	var connectors []*harness.Connector
	for _, name := range names {
		connectors = append(connectors, (&harness.Connector{Token: a.ConnectorToken(t, name), Allow: allow}).Start(t))
		for _, s := range services {
			a.listen[s.at(name).name] = "" // for its local port
		}
	}
	a.WaitConnector(t, names...)
	return a, connectors
}

// testThroughAConnector has two connectors with one name, so a cancel must find the right one.
func testThroughAConnector(t *testing.T, f *fixture) {
	_, port, _ := net.SplitHostPort(f.db.Addr)
	byName, last := service{name: "named", upstream: "localhost:" + port}, f.services[len(f.services)-1]
	a, connectors := f.startWithConnectors(t, []string{"far", "far"}, byName, last)
	c := a.newClient(t, cell{localPort, byName.at("far")})
	testInterrupt(t, c)
	testKill(t, c)
	wantKillCancels(t, a.newClient(t, cell{localPort, last.at("far")}), func() {
		a.Upgrade(t)
	})

	if f.name != "pgbouncer" { // it ignores the cancel for a client that has gone
		wantCancelAfterACrash(t, a.newClient(t, cell{localPort, byName.at("far")}), connectors)
	}

	c, release := a.newClient(t, cell{localPort, last.at("far")}), f.blockWrites(t)
	c.beginWrite(t)
	for _, connector := range connectors { // no later kill could reach the statement
		harness.Signal(t, connector.PID(), syscall.SIGTERM)
	}
	f.waitNoWriter(t)
	release(0)
}

// wantCancelAfterACrash kills the connectors during a write, and starts them again when its cancel has failed.
func wantCancelAfterACrash(t *testing.T, c *client, connectors []*harness.Connector) {
	release := c.blockWrites(t)
	c.beginWrite(t)
	for _, connector := range connectors {
		harness.Signal(t, connector.PID(), syscall.SIGKILL)
		<-connector.Exited()
	}
	kit.Eventually(t, "the cancel fails", func() bool { return strings.Contains(c.agent.Log(), "may still be running") })
	for _, connector := range connectors {
		connector.Start(t)
		kit.Eventually(t, "its return", func() bool { return strings.Contains(connector.Output(), "connected") })
	}
	c.waitNoWriter(t)
	release(0)
}

func testLostConnectorWithoutCancelAs(t *testing.T, f *fixture) {
	a, connectors := f.startWithConnectors(t, []string{"far"}, noCancelAsService)
	c, release := a.newClient(t, cell{localPort, noCancelAsService.at("far")}), f.blockWrites(t)
	c.beginWrite(t)
	harness.Signal(t, connectors[0].PID(), syscall.SIGKILL)
	kit.Eventually(t, "the cancel fails", func() bool { return strings.Contains(a.Log(), "statements may still be running") })
	c.wantOneMayRun(t)
	release(1)
}

// A server that closes and a connector that crashes both cause a reset. Only the first ends the statements.
func testPassthroughAtAConnector(t *testing.T, f *fixture) {
	a, connectors := f.startWithConnectors(t, []string{"far"}, passthrough)
	far := cell{localPort, passthrough.at("far")}
	wantNormalEndsLeaveNothing(t, a.newClient(t, far))

	c := a.newClient(t, far)
	release := f.blockWrites(t)
	p := c.beginWrite(t)
	harness.Signal(t, connectors[0].PID(), syscall.SIGKILL)
	p.finish(t)
	c.wantOneMayRun(t)
	release(1)
}

// A second connector leads to the same server, as that of a thief can.
func TestCertificateForOneConnectorOpensNoOther(t *testing.T) {
	kit.Long(t)
	for _, s := range accountServers {
		if s.name != "postgres" && s.name != "mariadb" && s.name != "valkey" {
			continue
		}
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			f := &accountFixture{fixture: &fixture{name: s.name, dialect: s.dialect}, connector: "db1"}
			db := service{name: "db", tls: true, accounts: bothAccounts, authority: newAuthority(t)}
			server := s.start(t, func(path string, flags ...string) peers.Parts {
				return f.show(t, db.authority, path, flags...)
			})
			f.nameless = server.Nameless
			f.db, f.adminAddr = server.Database, server.AdminAddr
			f.admin().mustRun(t, slices.Concat(f.schema, grants[f.protocol])...)
			a, _ := f.startWithConnectors(t, []string{"db1", "db2"}, db)
			a.newStaff(t, cell{localPort, db.at("db1")}, intern).wantAccount(t, reader)
			a.newStaff(t, cell{localPort, db.at("db2")}, intern).wantRefusal(t, "doesn't trust Curfew's CA")
		})
	}
}
