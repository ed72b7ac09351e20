// SPDX-License-Identifier: Apache-2.0

package vm

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// The tests run in this order, on the service that TestFirstKill has installed.

func TestServes(t *testing.T) {
	configure(t, "")
	must(t, "systemctl", "restart", "curfew")
	t.Log(must(t, "curfew", "doctor"))
	startUpstream(t)
	connect(t, signIn(t, "alice", time.Hour))
}

// systemd changes the owner of the state directory before each start. The second start used to fail.
func TestSessionsSurviveRestarts(t *testing.T) {
	startUpstream(t)
	creds := signIn(t, "alice", time.Hour)
	for range 2 {
		conn := connect(t, creds)
		must(t, "systemctl", "restart", "curfew")
		probe.MustEnd(t, conn)
	}
	connect(t, creds)
}

func TestReload(t *testing.T) {
	startUpstream(t)
	conn := connect(t, signIn(t, "alice", time.Hour))
	pid := mainPID(t)
	for _, port := range []int{7002, 7003} { // the second reload used to hang
		configure(t, fmt.Sprintf("  - {name: more, listen: ['127.0.0.1:%d'], upstream: '%s', allow: 'true'}\n", port, upstreamAddr))
		must(t, "systemctl", "reload", "curfew")
		if out := must(t, "ss", "-Hltn", fmt.Sprintf("sport = %d", port)); out == "" {
			t.Fatalf("no listener on port %d after a reload", port)
		}
	}
	for what, more := range map[string]string{
		"a mistake in the file":   "  - {name: more, upstraem: nowhere}\n",
		"a port that is not free": "  - {name: more, listen: ['" + upstreamAddr + "'], upstream: '" + upstreamAddr + "', allow: 'true'}\n",
	} {
		configure(t, more)
		if out, err := run("systemctl", "reload", "curfew"); err == nil {
			t.Errorf("a reload with %s succeeded: %s", what, out)
		}
		if status := must(t, "systemctl", "show", "-p", "StatusText", "--value", "curfew"); !strings.Contains(status, "refused") {
			t.Errorf("status after a reload with %s: %q", what, status)
		}
		if state := must(t, "systemctl", "is-active", "curfew"); state != "active" {
			t.Errorf("after a reload with %s the service is %s", what, state)
		}
	}
	configure(t, "")
	must(t, "systemctl", "reload", "curfew")
	if err := probe.Echo(conn); err != nil || mainPID(t) != pid {
		t.Errorf("reloads harmed the service: %v\n%s", err, journal())
	}
}

// The proxy process asks for the certificate before it dials, so the test needs no database.
func TestSignerWorksInTheUnit(t *testing.T) {
	const authority = "/etc/curfew/cache.authority"
	must(t, "curfew", "authority", "create", authority)
	configure(t, "  - {name: cache, protocol: redis, listen: ['127.0.0.1:7002'], upstream: '127.0.0.1:1', upstream_tls: {},\n"+
		"     allow: 'true', authority_file: "+authority+", accounts: [{name: reader, allow: 'true'}]}\n")
	t.Cleanup(func() {
		configure(t, "")
		must(t, "systemctl", "reload", "curfew")
		must(t, "rm", authority)
	})
	must(t, "systemctl", "reload", "curfew")
	conn := kit.Must(tls.Dial("tcp", "127.0.0.1:7002", signIn(t, "alice", time.Hour).TLS(t, "cache")))(t)
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(2 * time.Minute)) // fails on a closed connection only
	_, _ = io.WriteString(conn, "PING\r\n")               // the read fails, too
	if got, _ := io.ReadAll(conn); !strings.Contains(string(got), "is unreachable") {
		t.Errorf("%q\n%s", got, journal())
	}
}

func TestKillEndsTheStream(t *testing.T) {
	startUpstream(t)
	conn := connect(t, signIn(t, "bob", time.Hour))
	t.Log(must(t, "curfew", "kill", "--subject", "bob", "--reason", "laptop stolen"))
	probe.MustEnd(t, conn)
}

func TestTimeoutEndsTheStream(t *testing.T) {
	startUpstream(t)
	probe.MustEnd(t, connect(t, signIn(t, "carol", 5*time.Second)))
}

func TestKilledProcessesComeBack(t *testing.T) {
	startUpstream(t)
	creds := signIn(t, "alice", time.Hour)
	for name, pid := range map[string]func(testing.TB) int{"proxy": proxyPID, "enforcer": mainPID} {
		conn := connect(t, creds)
		t.Log("kill -9 of the", name)
		signalTo(t, pid(t), syscall.SIGKILL)
		probe.MustEnd(t, conn)
		connect(t, creds)
	}
}

func TestTimeoutWithTheProxyStopped(t *testing.T) {
	startUpstream(t)
	creds, short := signIn(t, "alice", time.Hour), signIn(t, "dave", 8*time.Second)
	halfTime := time.After(4 * time.Second)
	conn, pid := connect(t, short), proxyPID(t)

	// A proxy process that hangs for ten seconds is replaced, which would end the connection, too.
	<-halfTime
	signalTo(t, pid, syscall.SIGSTOP)
	kit.Eventually(t, "the proxy process stops", func() bool { return stateOf(pid) == "T" })
	probe.MustEnd(t, conn)
	if state := stateOf(pid); state != "T" {
		t.Errorf("the connection has ended only with the stopped proxy process, whose state is %q", state)
	}

	eventually(t, "the stopped proxy process to be replaced", func() error { return gone(pid) })
	connect(t, creds)
}

// The watchdog of systemd restarts a stopped enforcer.
func TestStoppedEnforcerIsReplaced(t *testing.T) {
	startUpstream(t)
	creds, pid := signIn(t, "alice", time.Hour), mainPID(t)
	signalTo(t, pid, syscall.SIGSTOP)
	eventually(t, "the stopped enforcer to be replaced", func() error { return gone(pid) })
	connect(t, creds)
}

func gone(pid int) error {
	if _, err := os.Stat(fmt.Sprintf("/proc/%d", pid)); !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("process %d still runs", pid)
	}
	return nil
}

func TestAfterReboot(t *testing.T) {
	startUpstream(t)
	connect(t, signIn(t, "alice", time.Hour))
}
