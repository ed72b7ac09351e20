// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/host/rundir"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// A reload applies all changes or none. An address in use is detected last. The certificate, the policy and the tokens then stay as
// they were.
func TestReloadTakesAllOrNothing(t *testing.T) {
	kit.Core(t)
	t.Parallel()
	ca, token := selfsigned.NewAuthority(t), filepath.Join(t.TempDir(), "token")
	old, fresh := strings.Repeat("o1d-", 10), strings.Repeat("n3w-", 10)
	write := func(text string) {
		t.Helper()
		kit.WriteFile(t, token, text)
	}
	extra := func(certificate string) string {
		ca.Issue(t, certificate)
		return fmt.Sprintf("tls: {certificate: %s, key: %s}\nwebhooks: [{name: siem, token_file: %s}]\n",
			ca.File(certificate+".pem"), ca.File(certificate+".key"), token)
	}
	write(old)
	r := newRig(t, extra("before.example"))
	_, creds := r.CreateSession(t, "alice", time.Hour)
	conn := mustConnect(t, r.addr, creds)
	taken := kit.Must(net.Listen("tcp", unusedAddress(t)))(t)
	t.Cleanup(func() { taken.Close() })
	denied := strings.Replace(service("echo", r.addr, r.echo.addr, ""), "'true'", "'false'", 1)
	r.Configure(t, harness.Config{Services: denied + service("more", taken.Addr().String(), r.echo.addr, ""), Extra: extra("after.example")})
	write(fresh)
	harness.Signal(t, r.EnforcerPID(), syscall.SIGHUP)
	harness.WaitText(t, "configuration not reloaded", r.Log)
	if name := certificateName(t, r); name != "before.example" {
		t.Errorf("certificate of %s after a refused reload", name)
	}
	if code := r.kill(t, old); code != http.StatusOK {
		t.Errorf("the old token after a refused reload: %d", code)
	}
	if err := probe.Echo(conn); err != nil {
		t.Errorf("a connection ended: %v", err)
	}
	mustConnect(t, r.addr, creds)

	taken.Close()
	harness.Signal(t, r.EnforcerPID(), syscall.SIGHUP)
	mustAbort(t, conn)
	kit.Eventually(t, "the end of the reload", func() bool { return strings.Contains(r.Log(), "configuration reloaded") })
	if name := certificateName(t, r); name != "after.example" {
		t.Errorf("certificate of %s after a reload", name)
	}
	if code := r.kill(t, old); code != http.StatusUnauthorized {
		t.Errorf("the old token after a reload: %d", code)
	}
	if code := r.kill(t, fresh); code != http.StatusOK {
		t.Errorf("the new token after a reload: %d", code)
	}
}

// Live sessions keep their limits after a reload with shorter ones. curfew reload prints a command that ends these sessions.
func TestReloadSaysThatLiveSessionsKeepTheirLimits(t *testing.T) {
	t.Parallel()
	r := newRig(t, "sessions: {absolute_timeout: 12h}")
	s, _ := r.CreateSession(t, "alice", time.Hour)
	r.Configure(t, harness.Config{Services: service("echo", r.addr, r.echo.addr, ""), Extra: "sessions: {absolute_timeout: 1s}"})
	said := r.Reload(t).Stdout
	advice := regexp.MustCompile(`live sessions keep their old time limits.*curfew kill --where '([^']+)'`).FindStringSubmatch(said)
	if advice == nil {
		t.Fatalf("no advice from curfew reload:\n%s", said)
	}
	harness.Eventually(t, "the command to end the session", func() error {
		if res := r.Curfew(t, "kill", "--where", advice[1]); res.Code != 0 {
			return fmt.Errorf("%+v", res)
		}
		return nil
	})
	if got, err := r.Control.Session(t.Context(), s.ID.String()); err != nil || got.Ended == nil {
		t.Errorf("%+v, %v", got, err)
	}
}

// certificateName returns the common name of the gateway's certificate.
func certificateName(t *testing.T, r *rig) string {
	t.Helper()
	conn, err := tls.Dial("tcp", r.Gateway, &tls.Config{InsecureSkipVerify: true}) // only reads the certificate
	kit.Check(t, err)
	defer conn.Close()
	return conn.ConnectionState().PeerCertificates[0].Subject.CommonName
}

// A reload adds a service and applies a new policy to live connections. An invalid configuration changes nothing.
func TestReload(t *testing.T) {
	t.Parallel()
	r := newRig(t, "")
	_, creds := r.CreateSession(t, "alice", time.Hour)
	conn := mustConnect(t, r.addr, creds)
	second := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	r.Configure(t, harness.Config{Services: service("echo", r.addr, r.echo.addr, "") + service("more", second, r.echo.addr, "")})
	harness.Signal(t, r.EnforcerPID(), syscall.SIGHUP)
	harness.Eventually(t, "the end of the reload", func() error { // the new port opens before its policy applies
		if !strings.Contains(r.Log(), "configuration reloaded") {
			return fmt.Errorf("the log does not report it")
		}
		return nil
	})
	if err := probe.Echo(conn); err != nil {
		t.Fatalf("a reload harmed a live connection: %v", err)
	}
	mustConnect(t, second, creds)
	// A policy that denies the service now ends the connection, not the session.
	r.Configure(t, harness.Config{Services: strings.Replace(service("echo", r.addr, r.echo.addr, ""), "'true'", "'false'", 1) + service("more", second, r.echo.addr, "")})
	harness.Signal(t, r.EnforcerPID(), syscall.SIGHUP)
	mustAbort(t, conn)
	mustConnect(t, second, creds)
	// An invalid configuration changes nothing. The log names the mistake.
	r.Configure(t, harness.Config{Services: service("echo", r.addr, r.echo.addr, ", protokol: tcp")})
	harness.Signal(t, r.EnforcerPID(), syscall.SIGHUP)
	harness.WaitText(t, "protokol", r.Log)
	mustConnect(t, second, creds)
}

// When "curfew reload" succeeds, the new configuration is active. Otherwise its exit code and output say why.
func TestReloadCommandReportsTheOutcome(t *testing.T) {
	t.Parallel()
	r := newRig(t, "")
	run := func(args ...string) harness.Result {
		return r.Curfew(t, append([]string{"reload", "--run", r.RunDir()}, args...)...)
	}
	old, second := service("echo", r.addr, r.echo.addr, ""), fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	r.Configure(t, harness.Config{Services: old + service("more", second, r.echo.addr, ""), Extra: fmt.Sprintf("metrics: 127.0.0.1:%d", peers.FreePort(t))})
	if got := run(); got.Code != 0 || !strings.HasSuffix(got.Stdout, " is in effect\nchanged: services\nneeds a restart: metrics\n") {
		t.Errorf("accepted: %+v", got)
	}
	inPod := r.NewLaptop(t).Command(t, "reload", "--run", r.RunDir())
	inPod.Env = append(inPod.Env, "KUBERNETES_SERVICE_HOST=127.0.0.1")
	if out, err := inPod.CombinedOutput(); err != nil || !strings.Contains(string(out), "hint: restart the pods") {
		t.Errorf("in a pod: %v: %s", err, out)
	}
	c, err := net.Dial("tcp", second)
	if err != nil {
		t.Errorf("the new service does not listen: %v", err)
	} else {
		c.Close()
	}

	r.Configure(t, harness.Config{Services: service("echo", r.addr, r.echo.addr, ", protokol: tcp")})
	if got := run(); got.Code != 1 || !strings.Contains(got.Stderr, `did you mean "protocol"?`) {
		t.Errorf("with a mistake in the file: %+v", got)
	}
	taken := kit.Must(net.Listen("tcp", "127.0.0.1:0"))(t)
	defer taken.Close()
	r.Configure(t, harness.Config{Services: old + service("more", taken.Addr().String(), r.echo.addr, "")})
	var result rundir.ReloadResult
	if got := run("-o", "json"); got.Code != 1 || json.Unmarshal([]byte(got.Stdout), &result) != nil || !strings.Contains(result.Error, "address already in use") {
		t.Errorf("with a port that is taken: %+v", got)
	}

	// A new proxy process gets the last accepted configuration, not the current file.
	harness.Signal(t, r.ProxyPID(t), syscall.SIGKILL)
	harness.Eventually(t, "the second service of the next proxy process", func() error {
		c, err := net.Dial("tcp", second)
		if err == nil {
			c.Close()
		}
		return err
	})

	r.Kill(t)
	if got := run(); got.Code != 1 || !strings.Contains(got.Stderr, "no agent is running") {
		t.Errorf("without an agent: %+v", got)
	}
	r.Configure(t, harness.Config{Services: old})
	r.Run(t) // removes the files of the killed agent
}

// A policy engine delays a connection that the old policy allows. A reload forbids it meanwhile. The connection is refused.
func TestReloadDuringConnect(t *testing.T) {
	t.Parallel()
	asked, hold := make(chan struct{}, 8), make(chan struct{})
	release := sync.OnceFunc(func() { close(hold) })
	engine := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		asked <- struct{}{}
		<-hold
		_, _ = io.WriteString(w, `{"result":true}`)
	}))
	t.Cleanup(engine.Close)
	t.Cleanup(release)
	e := startEcho(t)
	addr := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	services := service("echo", addr, e.addr, fmt.Sprintf(", opa: {url: '%s/v1/data/x', timeout: 9s}", engine.URL))
	agent := harness.Start(t, harness.Config{Services: services})
	_, creds := agent.CreateSession(t, "alice", time.Hour)

	result := make(chan error, 1)
	go func() {
		conn, err := dialTLS(t, addr, creds)
		if err == nil {
			err = probe.Echo(conn)
		}
		result <- err
	}()
	kit.Eventually(t, "a question to the policy engine", func() bool { return len(asked) > 0 })

	withoutEngine := service("echo", addr, e.addr, "") // with one, a second check would also refuse the connection
	agent.Configure(t, harness.Config{Services: strings.Replace(withoutEngine, "'true'", "'false'", 1)})
	harness.Signal(t, agent.EnforcerPID(), syscall.SIGHUP)
	harness.WaitText(t, "configuration reloaded", agent.Log)
	release()
	if !probe.IsEnd(t, <-result) {
		t.Error("the old policy let the connection in")
	}
	harness.WaitText(t, "connection refused", agent.Log)
}

func TestReloadWarnsOfALostCharacter(t *testing.T) {
	t.Parallel()
	r := newRig(t, "")
	r.Configure(t, harness.Config{Services: service("echo", r.addr, r.echo.addr, ", alpn: [b\xfcro]")})
	const want = "this character can't be read"
	if got := r.Reload(t); !strings.Contains(got.Stderr, want) {
		t.Errorf("%+v", got)
	}
	r.Configure(t, harness.Config{Services: service("echo", r.addr, r.echo.addr, "")})
	if got := r.Reload(t); got.Stderr != "" {
		t.Errorf("after the correction: %+v", got)
	}
}
