// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// The hints of kill and lock do what they promise in a shell, for an awkward name and an agent that --socket names.
func TestPastedHints(t *testing.T) {
	t.Parallel()
	const subject = "-auth0|1 O'Neil \"$x\"!; `curfew nodes`"
	issuer := harness.NewIssuer(t)
	r := newRig(t, issuer.YAML())
	paste := func(output, promise string) string {
		t.Helper()
		_, line, found := strings.Cut(output, promise+": ")
		line, _, _ = strings.Cut(line, "\n")
		if !found || !strings.Contains(line, r.Socket) {
			t.Fatalf("no hint %q for this agent in: %s", promise, output)
		}
		out, err := r.NewLaptop(t).Exec(t, "sh", "-c", `curfew() { "$0" "$@"; }; `+line, r.Program).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v: %s", line, err, out)
		}
		return string(out)
	}
	kill := func() string { return r.Curfew(t, "kill", "--socket", r.Socket, "--subject", subject).Stderr }
	signedIn(t, r, issuer, subject)

	locked := paste(kill(), "to prevent this, run")
	res := r.Curfew(t, "sessions", "create", "--subject", subject, "--out", t.TempDir())
	if !strings.Contains(res.Stderr, "a lock applies") {
		t.Fatalf("not locked: %+v", res)
	}
	paste(r.Curfew(t, "kill", "--socket", r.Socket, "--subject", "nobody").Stderr, "list them with")
	paste(locked, "to lift the lock, run")
	_, credentials := r.CreateSession(t, subject, time.Hour)
	open := mustConnect(t, r.addr, credentials)

	proxy := r.ProxyPID(t)
	harness.Signal(t, proxy, syscall.SIGSTOP)
	defer func() { _ = syscall.Kill(proxy, syscall.SIGCONT) }() // the agent may have replaced it
	paste(kill(), "kill sessions without it")

	// Do not wait: the death of the stopped process would end the connection, too.
	if tcpstate.Of(open).Established {
		t.Error("the connection has outlived the kill")
	}
	mustAbort(t, open)
}
