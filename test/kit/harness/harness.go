// SPDX-License-Identifier: Apache-2.0

// Package harness runs the real agent for tests: the built program with both processes and the kernel's enforcement. The end of a test
// stops its agents. A test fails if a stopped agent leaves pins, cgroups or processes.
package harness

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// Timeout limits each wait in tests.
const Timeout = kit.Patience

// Config configures an agent. The harness adds names, directories and addresses.
type Config struct {
	// Name is the name of the instance; empty: a random one. Agents that run at the same time need different names.
	Name string
	// Services is the YAML below "services:", indented by two spaces.
	Services string
	// Extra is more top-level YAML.
	Extra string
	// Gateway is the address of the gateway; empty: a free port of 127.0.0.1.
	Gateway string
	// URL is the address for browsers; empty: that of the gateway.
	URL string
	// Host is the host of the agent; nil: that of the test.
	Host *network.Host
	// Args are additional arguments of the agent.
	Args []string
	// Wrapper is a command that runs the agent with exec, such as env or ip netns exec.
	Wrapper []string
	// Program is the path of curfew; empty: the function Program.
	Program string
	// DefaultState leaves the state directory out of the configuration. Wrapper must then hide the host's /var/lib.
	DefaultState bool
}

// Agent is a running agent.
type Agent struct {
	Name    string // name of the instance
	Dir     string // directory for configuration, state and run
	Gateway string // host:port
	Socket  string // path of the control socket
	Control *control.Client
	Program string // path of curfew for the next Run, Launch or Curfew

	wrapper []string
	// Args are additional arguments. The next Run or Launch uses them.
	Args []string
	host *network.Host
	proc *peers.Process
}

// Start starts an agent and waits until it is ready. The end of the test stops it.
func Start(t testing.TB, c Config) *Agent {
	t.Helper()
	kit.SkipIfShort(t, "needs the kernel's enforcement")
	kit.Need(t, kit.Kernel)
	kit.Check(t, kit.Isolated())
	dir := kit.Must(os.MkdirTemp("", "curfew-test-"))(t)
	t.Cleanup(func() { os.RemoveAll(dir) })
	kit.Check(t, os.Chmod(dir, 0o755)) // the proxy's user needs to reach its state
	a := &Agent{
		Name: cmp.Or(c.Name, randomName()), Dir: dir,
		Gateway: c.Gateway, Socket: filepath.Join(dir, "run", "control.sock"),
	}
	if a.Gateway == "" {
		a.Gateway = fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	}
	a.host, a.wrapper, a.Args = c.Host, c.Wrapper, c.Args
	if a.Program = c.Program; a.Program == "" {
		a.Program = Program(t)
	}
	a.Control = control.NewClient(a.Socket)
	t.Cleanup(func() { a.removeLeftovers(t) })
	a.Configure(t, c)
	a.runFirstTime(t, c)
	return a
}

// Configure writes the configuration file. A running agent reads it at the next reload.
func (a *Agent) Configure(t testing.TB, c Config) {
	t.Helper()
	body := fmt.Sprintf("name: %s\nlisten: [%s]\nurl: %s\nstate: %s/state\nrun: %s/run\nuser: nobody\n%s\nservices:\n%s",
		a.Name, a.Gateway, cmp.Or(c.URL, "https://"+a.Gateway), a.Dir, a.Dir, c.Extra, c.Services)
	if c.DefaultState {
		body = strings.Replace(body, "state: "+a.State()+"\n", "", 1)
	}
	kit.WriteFile(t, a.ConfigPath(), body)
	a.keepUntracked(t)
}

// ConfigPath returns the path of the configuration file.
func (a *Agent) ConfigPath() string { return filepath.Join(a.Dir, "curfew.yaml") }

// State returns the state directory.
func (a *Agent) State() string { return filepath.Join(a.Dir, "state") }

// Run starts a configured agent and waits until it is ready. The end of the test stops it.
func (a *Agent) Run(t testing.TB) {
	t.Helper()
	a.Launch(t)
	a.WaitReady(t)
}

// Launch starts the agent like Run, but does not wait.
func (a *Agent) Launch(t testing.TB) {
	t.Helper()
	kit.Check(t, kit.Isolated())
	a.keepUntracked(t)
	args := append(append([]string{}, a.wrapper...), a.Program, "agent", "--config", a.ConfigPath(), "--log-format", "text", "--log-level", "debug")
	args = append(args, a.Args...)
	cmd := exec.Command(args[0], args[1:]...)
	a.proc = startOnHost(t, a.host, cmd)
	t.Cleanup(func() { a.Stop(t) }) // runs before the cleanup that kills the process
}

// WaitReady waits until the agent is ready.
func (a *Agent) WaitReady(t testing.TB) {
	t.Helper()
	Eventually(t, "the agent to be ready", func() error {
		select {
		case <-a.proc.Exited():
			t.Fatalf("the agent exited:\n%s", a.Log())
		default:
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		s, err := a.Control.Status(ctx)
		if err == nil && !s.Ready {
			err = fmt.Errorf("not ready: %v", s.Problems)
		}
		return err
	})
}

// Log returns the agent's log so far.
func (a *Agent) Log() string { return a.proc.Output() }

// WaitLog waits until the agent's log contains a text.
func (a *Agent) WaitLog(t testing.TB, text string) {
	t.Helper()
	WaitText(t, text, a.Log)
}

// Signal is kit.Signal.
func Signal(t testing.TB, pid int, sig syscall.Signal) {
	t.Helper()
	kit.Signal(t, pid, sig)
}

// Stop ends the agent in order and checks that it leaves nothing. Further calls do nothing.
func (a *Agent) Stop(t testing.TB) {
	t.Helper()
	select {
	case <-a.proc.Exited():
		return
	default:
	}
	proxies := append(a.Children(), a.ProxyPID(t))
	for _, pid := range append(proxies, a.EnforcerPID()) {
		_ = syscall.Kill(pid, syscall.SIGCONT) // the test may have stopped the process
	}
	for range 2 { // the second signal ends live connections
		_ = a.proc.Process.Signal(syscall.SIGTERM)
		select {
		case <-a.proc.Exited():
		case <-time.After(300 * time.Millisecond):
		}
	}
	select {
	case <-a.proc.Exited():
	case <-time.After(Timeout):
		t.Errorf("the agent does not stop")
		return
	}
	a.CheckNothingLeft(t, proxies...)
}

// Kill kills the privileged process.
func (a *Agent) Kill(t testing.TB) {
	t.Helper()
	Signal(t, a.EnforcerPID(), syscall.SIGKILL)
	<-a.proc.Exited()
}

// WaitExit waits until the agent exits by itself.
func (a *Agent) WaitExit(t testing.TB) {
	t.Helper()
	select {
	case <-a.proc.Exited():
	case <-time.After(Timeout):
		t.Fatalf("the agent does not end")
	}
}

// leftovers returns the agent's pins and cgroups.
func (a *Agent) leftovers() (paths []string) {
	for _, pattern := range []string{"/sys/fs/bpf/curfew/", "/sys/fs/cgroup/curfew-", "/sys/fs/cgroup/*/curfew-"} {
		found, _ := filepath.Glob(pattern + a.Name) // fails only for a bad pattern
		paths = append(paths, found...)
	}
	return paths
}

// removeLeftovers cleans up after an agent that was killed and did not start again.
func (a *Agent) removeLeftovers(t testing.TB) {
	t.Helper()
	for _, path := range a.leftovers() {
		Eventually(t, "the removal of "+path, func() error { return os.RemoveAll(path) }) // a cgroup is busy until the proxy process has ended
	}
}

// CheckNothingLeft fails the test if the agent left pins or cgroups, or if one of the processes still exists.
func (a *Agent) CheckNothingLeft(t testing.TB, pids ...int) {
	t.Helper()
	if left := a.leftovers(); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
	for _, pid := range pids {
		if err := syscall.Kill(pid, 0); err == nil {
			t.Errorf("process %d is left", pid)
		}
	}
}

// Result is the result of a curfew command.
type Result struct {
	Stdout, Stderr string
	Code           int
}

// Operator returns the shell of an operator who uses the agent's control socket, and has not signed in anywhere.
func (a *Agent) Operator() *Laptop {
	return &Laptop{Program: a.Program, Home: filepath.Join(a.Dir, "home"), Env: []string{"CURFEW_SOCKET=" + a.Socket}}
}

// Curfew runs a curfew command for this agent.
func (a *Agent) Curfew(t testing.TB, args ...string) Result {
	t.Helper()
	return a.Operator().Curfew(t, args...)
}

// MustCurfew runs a curfew command for this agent. The test fails if the command does.
func (a *Agent) MustCurfew(t testing.TB, args ...string) Result {
	t.Helper()
	return a.Operator().MustCurfew(t, args...)
}

// Screen runs a curfew command for this agent. Stdout has both of its outputs, in the order that a terminal shows.
func (a *Agent) Screen(t testing.TB, args ...string) Result {
	t.Helper()

	l := a.Operator()
	return l.Run(t, l.Exec(t, "sh", append([]string{"-c", `exec "$@" 2>&1`, "sh", l.Program}, args...)...))
}

// LockInAdvance runs "curfew lock" for someone whom the agent may not know, so it also accepts the exit code 7.
func (a *Agent) LockInAdvance(t testing.TB, args ...string) Result {
	t.Helper()

	r := a.Curfew(t, append([]string{"lock"}, args...)...)
	if r.Code != 0 && r.Code != 7 {
		t.Fatalf("curfew lock %v: status %d\n%s%s", args, r.Code, r.Stdout, r.Stderr)
	}
	return r
}

// KillJSON runs "curfew kill" and decodes its JSON output.
func (a *Agent) KillJSON(t testing.TB, args ...string) (api.KillResult, Result) {
	t.Helper()
	r := a.Curfew(t, append([]string{"kill", "-o", "json"}, args...)...)
	var k api.KillResult
	if err := json.Unmarshal([]byte(r.Stdout), &k); err != nil {
		t.Fatalf("kill %v: %v\n%+v", args, err, r)
	}
	return k, r
}

// Credentials are the paths of the files that "sessions create" writes.
type Credentials struct{ Cert, Key, CA string }

// CreateSession creates a session with "sessions create". more are additional arguments.
func (a *Agent) CreateSession(t testing.TB, subject string, ttl time.Duration, more ...string) (api.SessionInfo, Credentials) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "creds")
	r := a.MustCurfew(t, append([]string{"sessions", "create", "--subject", subject, "--ttl", ttl.String(), "--out", dir, "-o", "json"}, more...)...)
	var made api.SessionInfo
	if err := json.Unmarshal([]byte(r.Stdout), &made); err != nil || made.ID.IsZero() {
		t.Fatalf("sessions create: %v\n%s", err, r.Stdout)
	}
	return made, Credentials{filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem"), filepath.Join(dir, "ca.pem")}
}

// TLS returns a client configuration with these credentials.
func (c Credentials) TLS(t testing.TB, serverName string, alpn ...string) *tls.Config {
	t.Helper()
	pair := kit.Must(tls.LoadX509KeyPair(c.Cert, c.Key))(t)
	ca := kit.Must(os.ReadFile(c.CA))(t)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	return &tls.Config{
		Certificates: []tls.Certificate{pair}, ServerName: serverName, NextProtos: alpn, MinVersion: tls.VersionTLS13,
		InsecureSkipVerify: true, // the server name is that of a service, so VerifyConnection checks the chain
		VerifyConnection: func(s tls.ConnectionState) error {
			_, err := s.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots})
			return err
		},
	}
}

// Roots returns the root certificate that the gateway sends. The agent must run in the network namespace of the test.
func (a *Agent) Roots(t testing.TB) *x509.CertPool {
	t.Helper()
	conn, err := tls.Dial("tcp", a.Gateway, &tls.Config{InsecureSkipVerify: true}) // only reads the certificate
	kit.Check(t, err)
	defer conn.Close()
	chain := conn.ConnectionState().PeerCertificates
	roots := x509.NewCertPool()
	roots.AddCert(chain[len(chain)-1])
	return roots
}

// SlowHandshakes is for Config.Extra in tests with Java. A new JVM loads its cryptography during its first handshake,
// which can take longer than the default limit on a busy machine.
const SlowHandshakes = "limits: {handshake_timeout: 1m}\n"

// Eventually waits until f returns nil. The pauses between calls grow with the time, because f can start processes.
func Eventually(t testing.TB, what string, f func() error) {
	t.Helper()

	limit := Timeout
	if RoundTrip() > 0 {
		limit *= 3 // a new node fetches megabytes over that line
	}

	for began := time.Now(); ; {
		asked := time.Now()
		err := f()
		if err == nil {
			return
		}
		waited := time.Since(began)
		if waited > limit {
			t.Fatalf("waited %v for %s: %v", limit, what, err)
		}
		pause := min(10*time.Millisecond+waited/10, 500*time.Millisecond)
		time.Sleep(max(pause, kit.RestAfter(time.Since(asked))))
	}
}

// WaitText waits until the result of get contains a text. For example, get is the Output of a peers.Process.
func WaitText(t testing.TB, text string, get func() string) {
	t.Helper()
	Eventually(t, strconv.Quote(text), func() error {
		if got := get(); !strings.Contains(got, text) {
			return fmt.Errorf("got only: %s", got)
		}
		return nil
	})
}

// WaitOutput waits until a command prints a text, on either output. It runs the command again and again.
func (a *Agent) WaitOutput(t testing.TB, text string, args ...string) {
	t.Helper()
	WaitText(t, text, func() string {
		r := a.Curfew(t, args...)
		return r.Stdout + r.Stderr
	})
}

// Decode returns the JSON that a command printed.
func Decode[T any](t testing.TB, r Result) (value T) {
	t.Helper()
	if err := json.Unmarshal([]byte(r.Stdout), &value); err != nil {
		t.Fatalf("%v: %+v", err, r)
	}
	return value
}

// randomName returns a name for a node. It alternates letters and digits, so that it can't contain a word or a number
// that a test looks for in some output.
func randomName() string {
	name := []byte("test-")
	for _, b := range []byte(rand.Text()[:8]) {
		if len(name)%2 == 1 {
			name = append(name, 'a'+b%26)
		} else {
			name = append(name, '0'+b%10)
		}
	}
	return string(name)
}
