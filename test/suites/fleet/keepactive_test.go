// SPDX-License-Identifier: Apache-2.0

//go:build linux

package fleet

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// The session begins at the gateway. The command is for a service of another host, and sends nothing.
func TestKeepActive(t *testing.T) {
	t.Parallel()
	const idleTimeout = 10 * time.Second
	f := newFleet(t, 2)
	gateway := f.addNamed(t, fmt.Sprintf("sessions: {idle_timeout: %v, forbid_keep_active: false}", idleTimeout))
	host := f.add(t, "", func() string {
		return "  - {name: jobs, upstream: '127.0.0.1:1', allow: 'true', local: true, idle_timeout: 5m}\n" +
			"  - {name: ignored, upstream: '127.0.0.1:1', allow: 'true', ignore_activity: true}\n"
	})
	jobs := "jobs." + host.Name
	refused := func(service, why string) {
		t.Helper()
		r := f.says(t, why, "connect", "--keep-active", service, "--", "echo", "started")
		if r.Code == 0 || r.Stdout != "" {
			t.Errorf("the command has run: %+v", r)
		}
	}
	f.signIn(t, gateway, nil)

	job := f.start(t, "curfew", "connect", "--keep-active", jobs, "--", "cat")
	prints(t, job, "closes connections that are idle for 5m")
	wouldHaveEnded := time.After(idleTimeout + 3*time.Second)
	refused("ignored", "ignore_activity")
	f.says(t, "put the command after --", "connect", "--keep-active", jobs)
	sso.MustAudit(t, host.Agent, api.AuditKeepActive, "cat")
	host.Upgrade(t)
	<-wouldHaveEnded
	for _, n := range f.Nodes {
		if live, err := n.Control.Sessions(t.Context(), "", false); err != nil || len(live) != 1 {
			t.Fatalf("sessions at %s: %v, %v\n%s", n.Name, live, err, job.Output())
		}
	}

	gateway.Edit(t, "keep_active: false", "keep_active: true")
	harness.Signal(t, gateway.EnforcerPID(), syscall.SIGHUP)
	prints(t, job, "no longer being kept active and may time out: your administrator disabled")
	sso.MustAudit(t, host.Agent, api.AuditRefusal, "keep-active-forbidden")
	harness.WaitText(t, "idle-timeout", gateway.Log)

	f.alice.MustLogin(t)
	refused("any", "sessions.forbid_keep_active")

	// A search also shows the sums of repeated records, which are not written yet.
	for _, text := range []string{`"action":"keep-active"`, "keep-active-forbidden"} {
		kit.Eventually(t, "the files of the trail have "+text, func() bool {
			return exec.Command("grep", "-rq", text, filepath.Join(host.Dir, "audit")).Run() == nil
		})
	}
}
