// SPDX-License-Identifier: Apache-2.0

// Package vm tests the container image, the package and its systemd service. vm.sh starts a virtual machine and runs the tests in it as root.
// They run the container, install the package, cause failures, upgrade, reboot the machine, and remove the package.
package vm

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == "daemon" {
		playDaemon()
		return
	}
	if !kit.InGuest() {
		fmt.Println("these tests run in a virtual machine: make vm")
		return
	}
	os.Exit(m.Run())
}

const (
	configPath   = "/etc/curfew/curfew.yaml"
	serviceAddr  = "127.0.0.1:7000"
	upstreamAddr = "127.0.0.1:7001"
)

// run runs a command and returns its output.
func run(name string, args ...string) (string, error) {
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s %s: %w\n%s", name, strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out)), err
}

// must runs a command. The test fails if the command does.
func must(t testing.TB, name string, args ...string) string {
	t.Helper()
	out, err := run(name, args...)
	if err != nil {
		t.Fatalf("%v\njournal:\n%s", err, journal())
	}
	return out
}

func journal() string {
	out, _ := run("journalctl", "-u", "curfew", "-n", "40", "--no-pager", "-o", "cat") // only informative
	return out
}

// configure writes the agent's configuration. more is YAML at its end.
func configure(t testing.TB, more string) {
	t.Helper()
	body := fmt.Sprintf("limits: {drain_timeout: 2s}\nservices:\n  - {name: echo, listen: ['%s'], upstream: '%s', allow: 'true'}\n%s", serviceAddr, upstreamAddr, more)
	kit.Check(t, errors.Join(os.MkdirAll(filepath.Dir(configPath), 0o755), os.WriteFile(configPath, []byte(body), 0o600)))
}

// mainPID returns the ID of the privileged process.
func mainPID(t testing.TB) int {
	t.Helper()
	pid, err := strconv.Atoi(must(t, "systemctl", "show", "-p", "MainPID", "--value", "curfew"))
	if err != nil || pid == 0 {
		t.Fatalf("the service has no main process: %v\n%s", err, journal())
	}
	return pid
}

// proxyPID returns the ID of the unprivileged process.
func proxyPID(t testing.TB) int {
	t.Helper()
	pid := kit.Must(strconv.Atoi(must(t, "pgrep", "-P", strconv.Itoa(mainPID(t)))))(t)
	return pid
}

// signIn creates a session with the command line.
func signIn(t testing.TB, subject string, ttl time.Duration) harness.Credentials {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "credentials")
	must(t, "curfew", "sessions", "create", "--subject", subject, "--ttl", ttl.String(), "--out", dir)
	return credentialsIn(dir)
}

func credentialsIn(dir string) harness.Credentials {
	return harness.Credentials{Cert: dir + "/cert.pem", Key: dir + "/key.pem", CA: dir + "/ca.pem"}
}

// startUpstream starts an echo server that runs until the test ends.
func startUpstream(t testing.TB) {
	t.Helper()
	l := kit.Must(net.Listen("tcp", upstreamAddr))(t)
	peers.Serve(t, l, peers.Echo)
}

// connect opens a stream through the proxy. It waits until the service is ready.
func connect(t testing.TB, creds harness.Credentials) net.Conn {
	t.Helper()
	var conn net.Conn
	eventually(t, "a stream through the proxy", func() (err error) {
		dialer := &net.Dialer{Timeout: 5 * time.Second}
		conn, err = tls.DialWithDialer(dialer, "tcp", serviceAddr, creds.TLS(t, "echo"))
		if err != nil {
			return err
		}
		return probe.Echo(conn)
	})
	t.Cleanup(func() { conn.Close() })
	return conn
}

func eventually(t testing.TB, what string, f func() error) {
	t.Helper()
	eventuallyWithin(t, harness.Timeout, what, f)
}

func eventuallyWithin(t testing.TB, limit time.Duration, what string, f func() error) {
	t.Helper()
	deadline := time.Now().Add(limit)
	for err := f(); err != nil; err = f() {
		if time.Now().After(deadline) {
			t.Fatalf("waited %v for %s: %v\n%s", limit, what, err, journal())
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func signalTo(t testing.TB, pid int, sig syscall.Signal) {
	t.Helper()
	kit.Signal(t, pid, sig)
}
