// SPDX-License-Identifier: Apache-2.0

//go:build linux

package catalog

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

func logs(t *testing.T, a *harness.Agent, want string) {
	t.Helper()
	sso.WaitForText(t, want, func() harness.Result { return harness.Result{Stderr: a.Log()} })
}

func TestMemberNeverServesTheClustersSessionsAlone(t *testing.T) {
	t.Parallel()
	a := first(t, echo(t))
	b := join(t, a.Agent, echo(t), "")
	_, alice := a.CreateSession(t, "alice", time.Hour)
	_ = mustTunnel(t, b.Agent, alice, "echo").Close()
	for _, m := range []*member{b, a} {
		m.Stop(t)
		m.Args = nil
		m.Configure(t, harness.Config{Services: m.config.Services})
		m.Launch(t)
		m.WaitExit(t)
		logs(t, m.Agent, "has no cluster section")

		if err := os.RemoveAll(filepath.Join(m.State(), "cluster")); err != nil { // as the hint says
			t.Fatal(err)
		}
		for range 2 {
			m.Run(t)
			if _, err := tunnel(t, m.Agent, alice, "echo"); !probe.IsEnd(t, err) {
				t.Error("a node that has left serves a session of the cluster")
			}
			m.Stop(t)
		}
	}
}

func TestNewNodeWaitsToJoin(t *testing.T) {
	t.Parallel()
	hook := strings.Repeat("h", 32)
	var nodes []*harness.Agent
	for i, setting := range []string{"", ", seeds: ['127.0.0.1:1']"} {
		c := harness.Config{Services: echo(t)}
		a := harness.Start(t, c)
		a.Stop(t)
		if i == 1 { // a new node; the other one has run without a cluster
			if err := os.RemoveAll(filepath.Join(a.State(), "cluster")); err != nil {
				t.Fatal(err)
			}
		}
		c.Extra = strings.Replace(clusterYAML(t), "}", setting+"}", 1) +
			"webhooks: [{name: siem, token_file: " + sso.SecretFile(t, hook) + "}]"
		a.Configure(t, c)
		a.Launch(t)
		shows(t, a, "waiting to join", "status")
		a.Stop(t)
		a.Launch(t)
		shows(t, a, "waiting to join", "status")
		for _, command := range []string{"nodes", "cluster token", "lock --subject alice --reason x", "kill --all"} {
			if r := a.Curfew(t, strings.Fields(command)...); r.Code == 0 || !strings.Contains(r.Stderr, "waiting to join") {
				t.Errorf("%s: %s: %+v", setting, command, r)
			}
		}
		client := http.Client{Transport: &http.Transport{DisableKeepAlives: true,
			TLSClientConfig: &tls.Config{RootCAs: a.Roots(t)}}}
		for request, want := range map[string]int{"GET /healthz": 200, "GET /readyz": 503, "POST /v1/kill": 503} {
			method, path, _ := strings.Cut(request, " ")
			r, _ := http.NewRequest(method, "https://"+a.Gateway+path, strings.NewReader(`{"subject": "alice"}`))
			r.Header = http.Header{"Authorization": {"Bearer " + hook}, "Content-Type": {"application/json"}}
			answer, err := client.Do(r)
			if err != nil || answer.StatusCode != want {
				t.Fatalf("%s: %s: %v, %v", setting, request, answer, err)
			}
			_ = answer.Body.Close()
		}
		nodes = append(nodes, a)
	}

	nodes[0].MustCurfew(t, "cluster", "init")
	nodes[0].Stop(t)
	if err := os.Remove(filepath.Join(nodes[0].State(), "cluster", "home.json")); err != nil { // as when it moves
		t.Fatal(err)
	}
	nodes[0].Run(t)
	nodes[1].Stop(t)
	nodes[1].Args = []string{"--join", token(t, nodes[0])}
	nodes[1].Run(t)
	shows(t, nodes[0], nodes[1].Name, "services")
}

func TestAgentWaitsForItsName(t *testing.T) {
	t.Parallel()
	kit.SkipIfShort(t, "needs root, for an agent")
	write := func(path, text string) {
		if err := errors.Join(os.WriteFile(path, []byte(text), 0o644), os.Chmod(path, 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	hosts, resolver := filepath.Join(t.TempDir(), "hosts"), filepath.Join(t.TempDir(), "resolv.conf")
	write(resolver, "nameserver 127.0.0.1\n")
	write(hosts, "127.0.0.1 node.test\n")
	a := harness.Start(t, harness.Config{Services: echo(t),
		Extra: strings.Replace(clusterYAML(t), "}", ", advertise: 'node.test:7946'}", 1),
		Wrapper: []string{"unshare", "-m", "sh", "-c",
			`mount --bind "$0" /etc/hosts && mount --bind "$1" /etc/resolv.conf && shift && exec "$@"`, hosts, resolver}})
	a.Stop(t)
	write(hosts, "")
	a.Launch(t)
	logs(t, a, "cannot start yet")
	write(hosts, "127.0.0.1 node.test\n")
	a.WaitReady(t)
}

// The test runs the line that curfew cluster token prints, on a host whose server listens on all addresses.
func TestOneCommandAddsAHost(t *testing.T) {
	t.Parallel()
	kit.SkipIfShort(t, "needs root, for an agent")
	hosts := harness.NewNetwork(t, 2)
	first := harness.StartCluster(t, harness.ClusterConfig{Nodes: 1, Net: hosts})
	gateway := first.Nodes[0]
	for _, address := range []string{"0.0.0.0:22", "127.0.0.1:6379", hosts.Addr(1) + ":80"} {
		l, err := hosts.Hosts[1].Listen(address)
		if err != nil {
			t.Fatal(err)
		}
		peers.Serve(t, l, peers.Echo)
	}
	a := harness.Start(t, harness.Config{Host: hosts.Hosts[1], Services: echo(t)})
	a.Stop(t)
	laptop := a.NewLaptop(t)
	onHost := func(args ...string) (out []byte, err error) {
		err = hosts.Hosts[1].Do(func() (err error) {
			out, err = laptop.Command(t, args...).CombinedOutput()
			return err
		})
		return out, err
	}

	if r := gateway.MustCurfew(t, "cluster", "token"); strings.Contains(r.Stderr, "curfew-join") {
		t.Errorf("a script's log gets the token: %s", r.Stderr)
	}
	advice, _ := onHost("--socket", gateway.Socket, "cluster", "token")
	line := regexp.MustCompile(`setup --join .*`).Find(advice)
	if bytes.Contains(line, []byte("--allow")) {
		t.Errorf("the advice decides who may use the sshd: %s", line)
	}
	// The test's agent needs other directories and another user than the package's.
	written, err := onHost(append(strings.Fields(string(line)), "--dry-run", "--name", a.Name, "--allow", "true",
		"--service", "name=cache,upstream=127.0.0.1:6379,protocol=redis",
		"--service", "name=own,upstream="+hosts.Addr(1)+":80")...)
	if err != nil {
		t.Fatalf("%s: %v\n%s", advice, err, written)
	}
	written = fmt.Appendf(written, "state: %s\nrun: %s/run\nuser: nobody\n", a.State(), a.Dir)
	err = errors.Join(os.WriteFile(a.ConfigPath(), written, 0o600),
		os.WriteFile(filepath.Join(a.Dir, "join-token"), bytes.Fields(line)[2], 0o600))
	if err != nil {
		t.Fatal(err)
	}
	a.Run(t)
	shows(t, gateway.Agent, "ssh."+a.Name, "services")
	shows(t, gateway.Agent, "cache."+a.Name, "services")
	shows(t, gateway.Agent, "own."+a.Name, "services")
	a.Stop(t)
	a.Run(t) // with the used token

	found, _ := onHost("--socket", a.Socket, "doctor")
	ways := regexp.MustCompile(`only way to \w+`).FindAllString(string(found), -1)
	if fmt.Sprint(ways) != "[only way to own only way to ssh]" {
		t.Errorf("doctor:\n%s", found)
	}

	// The token file does not undo a join to another cluster.
	a.Stop(t)
	gateway.MustCurfew(t, "cluster", "reset", "--yes")
	for _, a.Args = range [][]string{{"--join", first.Token(t)}, nil} {
		a.Run(t)
		shows(t, gateway.Agent, "ssh."+a.Name, "services")
		a.Stop(t)
	}
}

func TestNameOfARunningMemberIsRefused(t *testing.T) {
	t.Parallel()
	a := first(t, echo(t))
	b := join(t, a.Agent, echo(t), "")
	// Two agents with one name cannot run on one host, so the test asks to join.
	secret, dir := token(t, a.Agent), t.TempDir()
	if err := os.Chmod(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{a.Name, strings.ToUpper(b.Name)} {
		identity, err := pki.Open(pki.Config{Dir: dir, Name: name, Hosts: func() []string { return nil }})
		if err == nil {
			err = cluster.JoinByToken(t.Context(), identity, dir, secret, slog.New(slog.DiscardHandler))
		}
		if !errors.Is(err, pki.ErrNameTaken) {
			t.Fatalf("%s: %v", name, err)
		}
	}

	b.Kill(t) // the authority still lists it as alive
	again := harness.Start(t, harness.Config{Name: b.Name, Services: echo(t), Extra: clusterYAML(t),
		Args: []string{"--join", secret}})
	for _, command := range []string{"nodes", "status"} {
		shows(t, a.Agent, "multiple hosts are named "+b.Name, command)
	}
	r := a.Curfew(t, "cluster", "remove", strings.ToUpper(b.Name))
	info, err := again.Control.Nodes(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	self := info.Nodes[slices.IndexFunc(info.Nodes, func(n api.NodeInfo) bool { return n.Self })]
	if !strings.Contains(r.Stderr, self.ID+" (running)") || !strings.Contains(r.Stderr, " (unreachable)") {
		t.Errorf("cluster remove does not tell the namesakes apart: %+v", r)
	}
}
