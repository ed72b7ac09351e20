// SPDX-License-Identifier: Apache-2.0

package balancer

import (
	"encoding/json"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

func readiness(t *testing.T, addr string) func() string {
	return func() string { return get(t, outsideIP, addr, "http://any.test/readyz", nil) }
}

func TestDrainAndUndo(t *testing.T) {
	t.Parallel()
	metrics := freeAddr(t)
	a, addr := startEcho(t, "metrics: "+metrics)
	_, creds := a.CreateSession(t, "alice", time.Hour)
	old := mustConnect(t, officeIP, addr, creds)
	if out := a.MustCurfew(t, "drain").Stdout; !strings.Contains(out, "1 connection left") || !strings.Contains(out, "alice") {
		t.Errorf("drain prints:\n%s", out)
	}
	harness.WaitText(t, "503 draining", readiness(t, a.Gateway))
	harness.WaitText(t, "503 draining", readiness(t, metrics))
	if r := a.Curfew(t, "status"); r.Code != 1 || !strings.Contains(r.Stdout, "DRAINING") {
		t.Errorf("status: %+v", r)
	}
	mustConnect(t, officeIP, addr, creds)
	if err := probe.Echo(old); err != nil {
		t.Error(err)
	}
	var report struct {
		api.DrainResult
		Connections []api.ConnectionInfo
	}
	r := a.Curfew(t, "drain", "--wait", "--timeout", "1ms", "-o", "json")
	if err := json.Unmarshal([]byte(r.Stdout), &report); err != nil || r.Code != 3 || len(report.Connections) != 2 ||
		report.Drain == nil || report.Drain.By == "" {
		t.Errorf("%+v, %v", r, err)
	}
	a.MustCurfew(t, "drain", "--undo")
	harness.WaitText(t, "200 ready", readiness(t, a.Gateway))
	harness.WaitText(t, "stopped draining", trail(t, a))
	if n := strings.Count(trail(t, a)(), a.Name+" started draining"); n != 1 {
		t.Errorf("%d records of one drain", n)
	}
}

func TestDrainWaits(t *testing.T) {
	t.Parallel()
	a, addr := startEcho(t, "")
	_, creds := a.CreateSession(t, "alice", time.Hour)
	c := mustConnect(t, officeIP, addr, creds)
	wait := func(event func(), want string, code int) {
		p := peers.Start(t, a.Operator().Command(t, "drain", "--wait"))
		harness.WaitText(t, "waiting for 1 connection", p.Output)
		event()
		harness.WaitText(t, want, p.Output)
		if <-p.Exited(); p.ProcessState.ExitCode() != code {
			t.Errorf("%v:\n%s", p.ProcessState, p.Output())
		}
	}
	wait(func() { a.MustCurfew(t, "drain", "--undo") }, "is no longer draining", 1)
	wait(func() { c.Close() }, "no connections are left", 0)
}

func TestStoppingAgentServesUntilTheLastConnection(t *testing.T) {
	t.Parallel()
	a, addr := startEcho(t, "limits: {drain_timeout: 10m}")
	_, creds := a.CreateSession(t, "alice", time.Hour)
	old := mustConnect(t, officeIP, addr, creds)
	harness.Signal(t, a.EnforcerPID(), syscall.SIGTERM)
	harness.WaitText(t, "503 draining", readiness(t, a.Gateway))
	late := mustConnect(t, officeIP, addr, creds)
	if r := a.Curfew(t, "drain", "--undo"); r.Code != 1 || !strings.Contains(r.Stderr, "stopping") {
		t.Errorf("undo: %+v", r)
	}
	old.Close()
	if err := probe.Echo(late); err != nil {
		t.Error(err)
	}
	late.Close()
	a.WaitExit(t)
}
