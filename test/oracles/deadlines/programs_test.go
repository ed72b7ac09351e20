// SPDX-License-Identifier: Apache-2.0

//go:build linux

package deadlines

import (
	"fmt"
	"net"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

func until(end time.Time) string { return rule{kind: untilATime, from: end}.String() }

var times = regexp.MustCompile(`\w{3} \d\d:\d\d \(in \w+\)|\d+ (min|s)\b`)

// mustShow checks that an output has a line of the guide, but for its times.
func mustShow(t *testing.T, output, line string) {
	t.Helper()
	if !strings.Contains(times.ReplaceAllString(output, "TIME"), times.ReplaceAllString(line, "TIME")) {
		t.Errorf("the guide shows\n%sbut the output is\n%s", line, output)
	}
}

// Alice runs a statement as an account whose time ends.
func TestPsqlAtTheEndOfItsTime(t *testing.T) {
	t.Parallel()
	server := peers.SecurePostgres(t)
	service := func(allow, more string) string {
		return fmt.Sprintf("  - {name: db, protocol: postgres, upstream: %q, upstream_tls: {ca: %s}, allow: '%s',\n"+
			"     accounts: [{name: alice, allow: true, password_file: %s}]%s}\n",
			server.Addr, server.CA, allow, peers.Alice.PasswordFile(t), more)
	}
	d := sso.Deploy(t, service(until(time.Now().Add(9*time.Minute)), ""), "", "sessions: {max_auth_age: 1h}")
	alice := sso.SignedIn(t, d.Agent, "alice")
	if left := time.Until(d.OnlySession(t).Deadline); left > time.Hour {
		t.Errorf("the session lasts for %v, which is beyond max_auth_age", left)
	}

	shown := kit.ManualBlocks(t, rulesGuide, "Office hours", "text")
	mustShow(t, alice.Curfew(t, "status").Stdout, shown[0])
	mustShow(t, alice.Curfew(t, "status", "db").Stdout, shown[0])

	psql := peers.Start(t, alice.Command(t, "connect", "db", "--",
		"sh", "-c", `exec psql -h 127.0.0.1 -p "$CURFEW_PORT" shop -c "SELECT 'begun'" -c "SELECT pg_sleep(600)"`))
	kit.Eventually(t, "the statement and the warning", func() bool {
		return strings.Contains(psql.Output(), "begun") && strings.Contains(psql.Output(), "your access")
	})
	mustShow(t, psql.Output(), shown[1])

	end := time.Now().Add(15 * time.Second)
	d.Config.Services = service(until(end), ", absolute_timeout: 1s")
	d.Agent.Configure(t, d.Config)
	mustShow(t, d.Agent.MustCurfew(t, "reload").Stdout, kit.ManualBlocks(t, timeoutsGuide, "Configure timeouts", "text")[0])

	select {
	case <-psql.Exited():
	case <-time.After(harness.Timeout):
		t.Fatal("psql does not end")
	}
	if early := time.Until(end); early > 0 {
		t.Errorf("psql has ended %v early", early)
	}
	mustShow(t, psql.Output(), shown[2])
	sso.MustAudit(t, d.Agent, "close", "policy-denied.*the time allowed by policy ran out")

	d.Config.Services = strings.Replace(service(`now - identity.auth_time < duration("15s")`, ""), "db", "production", 1)
	d.Agent.Configure(t, d.Config)
	d.Agent.MustCurfew(t, "reload")
	mustShow(t, alice.Curfew(t, "connect", "production", "--", "true").Stderr,
		kit.ManualBlocks(t, rulesGuide, "Require a recent sign-in", "text")[0])
	mustShow(t, alice.Curfew(t, "status").Stdout, "production requires a more recent sign-in; run `curfew extend` to renew it")
}

// The deadlines move for connections that an old process relays, also through a connector. The kernel then keeps them
// without the process that has set them.
func TestDeadlinesMoveAfterAnUpgrade(t *testing.T) {
	t.Parallel()
	l := kit.Must(net.Listen("tcp", "127.0.0.1:0"))(t)
	peers.Serve(t, l, sendTheTime)

	c := harness.Config{Gateway: harness.SiteAddress(t), Extra: harness.OwnCluster(t)}
	withRule := func(allow string) harness.Config {
		c.Services = fmt.Sprintf("  - {name: near, upstream: %q, allow: '%s'}\n"+
			"  - {name: far, connectors: {}, upstream: %[1]q, allow: '%[2]s'}\n", l.Addr(), allow)
		return c
	}
	agent := harness.Start(t, withRule(until(time.Now().Add(90*time.Second))))
	(&harness.Connector{Token: agent.ConnectorToken(t, "web17"), Allow: []string{l.Addr().String()}}).Start(t)
	agent.WaitConnector(t, "web17")

	_, alice := agent.CreateSession(t, "alice", time.Hour)
	var streams []*realStream
	var reading sync.WaitGroup
	for _, service := range []string{"near", "far.web17"} {
		conn := agent.Dial(t, alice, service, "curfew")
		kit.Check(t, conn.SetDeadline(time.Now().Add(3*harness.Timeout)))

		s := &realStream{conn: conn}
		s.receive()
		streams = append(streams, s)
		reading.Go(s.receiveAll)
	}
	agent.MustCurfew(t, "upgrade")

	first := time.Now().Add(20 * time.Second)
	end := first.Add(3 * time.Second)
	for _, at := range []time.Time{first, end} {
		agent.Configure(t, withRule(until(at)))
		agent.MustCurfew(t, "reload")
	}
	for _, s := range streams {
		kit.Eventually(t, "data after the first deadline", func() bool {
			passed, _ := s.state()
			return passed.After(first)
		})
	}

	newest := agent.ProxyPID(t)
	harness.Signal(t, newest, syscall.SIGSTOP)
	defer syscall.Kill(newest, syscall.SIGCONT)
	reading.Wait()
	for _, s := range streams {
		if _, ended := s.state(); ended.IsZero() {
			t.Fatal("a connection hangs after the deadline")
		}
		if passed, ended := s.state(); passed.Sub(end) > precision || end.Sub(ended) > precision {
			t.Errorf("from the deadline: the last data at %v, the end at %v", passed.Sub(end), ended.Sub(end))
		}
	}
}
