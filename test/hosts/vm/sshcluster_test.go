// SPDX-License-Identifier: Apache-2.0

package vm

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// otherAgent is a further agent in the guest. It has an echo service, and does not track processes.
type otherAgent struct {
	name   string
	number int // the last digit of its ports
}

func (a otherAgent) socket() string   { return "--socket=/run/" + a.name + "/control.sock" }
func (a otherAgent) mainPort() string { return loopback(9440 + a.number) }
func (a otherAgent) service() string  { return loopback(7100 + a.number) }

// configure writes the agent's configuration, with more at its end, and returns the path.
func (a otherAgent) configure(t *testing.T, more string) string {
	t.Helper()
	kit.Check(t, os.MkdirAll("/var/lib/"+a.name, 0o755))
	t.Cleanup(func() { kit.Check(t, errors.Join(os.RemoveAll("/var/lib/"+a.name), os.RemoveAll("/run/"+a.name))) })

	path := "/etc/curfew/" + a.name + ".yaml"
	writeFile(t, path, fmt.Sprintf(`name: %[1]s
listen: [%[2]s]
user: nobody
state: /var/lib/%[1]s/state
run: /run/%[1]s
limits: {drain_timeout: 1s}
services:
  - {name: echo, listen: ['%[3]s'], upstream: '%[4]s', allow: 'true'}
%[5]s`, a.name, a.mainPort(), a.service(), upstreamAddr, more), 0o600)
	return path
}

// startMember starts the agent as a member of a cluster. Flags are further flags of curfew agent.
func (a otherAgent) startMember(t *testing.T, flags ...string) {
	t.Helper()
	a.startMemberWith(t, "", flags...)
}

// startMemberWith is startMember with more items for the list of services.
func (a otherAgent) startMemberWith(t *testing.T, services string, flags ...string) {
	t.Helper()
	path := a.configure(t, services+"cluster: {listen: "+loopback(9940+a.number)+"}\n")
	unit := []string{"--service-type=notify", "-pDelegate=yes", "-pKillMode=mixed", "curfew", "agent", "--config", path}
	startUnit(t, a.name, append(unit, flags...)...)
}

// connect opens a stream through this agent.
func (a otherAgent) connect(t *testing.T, p person) (conn net.Conn) {
	t.Helper()
	eventually(t, "a stream through "+a.name, func() (err error) {
		if conn, err = tls.Dial("tcp", a.service(), p.TLS(t, "echo")); err != nil {
			return err
		}
		return probe.Echo(conn)
	})

	t.Cleanup(func() { conn.Close() })
	return conn
}

// gateway takes the orders in the tests of a cluster.
var gateway = otherAgent{"gw", 1}

// startCluster makes the installed agent one of three members, because a kill passes over a stopped member only if
// most of them run.
func startCluster(t *testing.T) {
	t.Helper()
	gateway.startMember(t)
	must(t, "curfew", gateway.socket(), "cluster", "init")
	token, _, _ := strings.Cut(must(t, "curfew", gateway.socket(), "cluster", "token", "--uses", "2"), "\n")
	otherAgent{"third", 2}.startMember(t, "--join", token)

	writeFile(t, "/etc/curfew/join.token", token, 0o600)
	useNewAgent(t, systemSSH.yaml()+"cluster: {listen: 127.0.0.1:9940, token_file: join.token}\n")
	awaitCluster(t)
}

// awaitCluster waits until the gateway sees three ready nodes, and the SSH service.
func awaitCluster(t *testing.T) {
	t.Helper()
	eventually(t, "three ready nodes", func() error {
		out, err := run("curfew", gateway.socket(), "nodes")
		if err == nil && strings.Count(out, " ready ") != 3 {
			err = errors.New(out)
		}
		return err
	})
	eventually(t, "the SSH service", func() error {
		if list := ask[api.ProcessList](t, gateway.socket(), "processes"); len(list.Tracked) == 0 || len(list.Silent) > 0 {
			return fmt.Errorf("%+v", list)
		}
		return nil
	})
}

// leaveJobs gives each of these people a job with the same name, and returns when their sessions have expired.
func (h *host) leaveJobs(people ...string) {
	h.t.Helper()
	var logins []login
	for _, name := range people {
		l := h.login(newPerson(h.t, name, shortTTL), systemSSH)
		h.startJob(l, name)
		logins = append(logins, l)
	}

	for _, l := range logins {
		l.awaitEnd()
	}
}

func TestProcessesInACluster(t *testing.T) {
	startCluster(t)
	startUpstream(t)

	t.Run("each kind of kill ends the jobs of an expired session", testExpiredSessions)
	t.Run("a node that was off ends them, and nothing that began later", testLateOrder)
	t.Run("maintenance spares them, also at a node that was off", testLateMaintenance)
	t.Run("an administrator kills himself", func(t *testing.T) { testOwnKill(t, "adam") })
	t.Run("an administrator kills himself locally", func(t *testing.T) { testOwnKill(t, "abel", "--local") })
}

func testExpiredSessions(t *testing.T) {
	h := newHost(t)
	h.leaveJobs("remote", "local", "all")

	list := ask[api.ProcessList](t, gateway.socket(), "processes", "--subject", "remote")
	if p := h.mustList(list.Processes, "remote"); p.Node != "guest" || list.Total != 1 {
		t.Errorf("the list at another node: %+v", list)
	}

	result := kill(t, gateway.socket(), "--subject", "remote")
	h.mustBeGone("remote")
	if p := h.mustList(result.ProcessList, "remote"); p.Node != "guest" || result.AllProcesses().Ended != 1 {
		t.Errorf("the report at another node: %+v", result)
	}
	h.mustRun("local", "all")

	result = kill(t, "--local", "--subject", "local")
	h.mustBeGone("local")
	h.mustList(result.ProcessList, "local")
	h.mustRun("all")

	kill(t, gateway.socket(), "--all")
	h.mustBeGone("all")
}

func testLateOrder(t *testing.T) {
	h := newHost(t)
	h.leaveJobs("olga")
	h.startJob(h.login(newPerson(t, "olga", time.Hour), systemSSH), "live")

	t.Cleanup(func() { must(t, "systemctl", "start", "curfew") })
	must(t, "systemctl", "stop", "curfew")
	result := kill(t, gateway.socket(), "--subject", "olga")
	isUnseen := func(p api.OrderProblem) bool { return p.Kind == api.ProblemProcessesUnseen && p.Node == "guest" }
	if result.Verdict == nil || !slices.ContainsFunc(result.Verdict.Problems, isUnseen) {
		t.Errorf("the verdict does not warn of the stopped node: %+v", result.Verdict)
	}
	h.mustRun("olga", "live")

	// The node learns of the order and of the later sign-in together.
	again := newPerson(t, "olga", 2*shortTTL, gateway.socket())
	must(t, "systemctl", "start", "curfew")
	h.awaitGone("olga", "live")
	awaitCluster(t)

	// Without a live session, only the time of the sign-in protects the job. After a restart, the node sees the order anew.
	later := h.login(again, systemSSH)
	h.startJob(later, "later")
	later.awaitEnd()
	h.awaitReview()
	h.mustRun("later")

	must(t, "systemctl", "restart", "curfew")
	awaitCluster(t)
	h.awaitReview()
	h.mustRun("later")

	kill(t, gateway.socket(), "--subject", "olga")
	h.mustBeGone("later")
}

// testOwnKill runs a kill in a login that this kill ends.
func testOwnKill(t *testing.T, name string, flags ...string) {
	h := newHost(t)
	admin := newPerson(t, name, time.Hour)
	elsewhere := gateway.connect(t, admin)
	bystander := connect(t, signIn(t, "bystander", time.Hour))
	proxy := proxyPID(t)

	l := h.login(admin, systemSSH)
	h.startJob(l, "job")
	l.startAtTerminal("job shell sh -c 'await go; sudo curfew kill --subject " + name + " " + strings.Join(flags, " ") +
		"; sleep 3000'")
	h.awaitJobs("shell")
	h.create("go")

	h.awaitGone("job", "shell")
	l.awaitEnd()
	probe.MustEnd(t, elsewhere)

	awaitRecord(t, api.AuditKill, name)
	if err := probe.Echo(bystander); err != nil || proxyPID(t) != proxy {
		t.Errorf("the proxy process was left frozen: %v\n%s", err, journal())
	}
}
