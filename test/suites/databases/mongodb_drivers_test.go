// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// mongoDriver is the command that runs a script with a driver.
type mongoDriver struct{ name, program, script string }

var (
	pyMongo   = mongoDriver{"PyMongo", "/usr/bin/python3", "programs/mongo_client.py"}
	nodeMongo = mongoDriver{"Node.js", "node", "programs/mongo_client.mjs"}
)

// start returns the script when it has loaded its driver and waits for a URL.
func (d mongoDriver) start(t *testing.T, mode, collection string) *program {
	t.Helper()
	p := start(t, command(t, d.program, []string{d.script, mode, collection}))
	p.waitFor(t, "started")
	return p
}

func mongoURL(c *client) string {
	return fmt.Sprintf("mongodb://%s:%s@%s/?directConnection=true", peers.Alice.User, peers.Alice.Password,
		net.JoinHostPort(c.host, c.port))
}

func (s *mongoSite) testDrivers(t *testing.T) {
	peers.Need(t, "/usr/lib/python3/dist-packages/pymongo/__init__.py")
	peers.InstallNPM(t, "../clients/programs")

	f := &fixture{dialect: &dialect{protocol: "mongodb"}, db: s.primary.Database}
	shop := service{name: "shop", extra: cancelAs(t, peers.Canceller)}
	a := f.startAgent(t, harness.Config{Extra: harness.SlowHandshakes}, shop)

	for _, d := range []mongoDriver{pyMongo, nodeMongo} {
		t.Run(d.name, func(t *testing.T) {
			c := a.newClient(t, cell{localPort, shop})
			results := func(c *client) string {
				p := d.start(t, "results", "results")
				p.send(t, mongoURL(c))
				return p.finish(t)
			}
			if want, got := results(f.directClient()), results(c); got != want || !strings.Contains(got, "unacknowledged 200") {
				t.Errorf("through Curfew:\n%s\ndirectly:\n%s", got, want)
			}

			name := s.newCollection(t)
			t.Cleanup(func() { s.stop(t, `"ns": "shop.%s"`, name) })
			p := d.start(t, "write", name)
			p.send(t, mongoURL(c))
			s.await(t, `"ns": "shop.%s", %s`, name, isScanning)

			a.KillJSON(t, c.session, "--reason", "laptop stolen")
			p.waitFor(t, "failed: .*laptop stolen")
			killUntilVerified(t, a.Agent, c.session)
			if ops := s.operations(t, `"ns": "shop.%s"`, name); len(ops) > 0 {
				t.Errorf("an operation outlived a verified kill: %s", ops)
			}

			p.send(t, "connect again")
			p.waitFor(t, "refused: .*laptop stolen")
		})
	}

	t.Run("Idle", func(t *testing.T) { s.testIdle(t, f, shop) })
}

func (s *mongoSite) testIdle(t *testing.T, f *fixture, shop service) {
	a, name := f.startAgent(t, idleConfig(t), shop), s.newCollection(t)
	signIn := func(p *program) *client {
		c := a.newPerson(t, cell{localPort, shop})
		p.send(t, mongoURL(c))
		return c
	}

	t.Cleanup(func() { s.stop(t, `"ns": "shop.%s"`, name) })
	active := map[string]*client{"a running write": signIn(pyMongo.start(t, "write", name))}
	s.await(t, `"ns": "shop.%s", %s`, name, isScanning)

	idle := map[string]*client{}
	for what, d := range map[string]mongoDriver{"heartbeats and pings": pyMongo, "an idle change stream": nodeMongo} {
		p := d.start(t, "idle", "quiet")
		idle[what] = signIn(p)
		p.waitFor(t, "connected")
	}
	a.checkIdle(t, active, idle)
}
