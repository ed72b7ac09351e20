// SPDX-License-Identifier: Apache-2.0

//go:build linux

package cluster

import (
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

const (
	issuer = harness.IssuerURL
	secret = "0123456789abcdef0123456789abcdef"
)

// office is a cluster at which everybody who signs in with a token is an administrator. It has a webhook and SCIM.
type office struct {
	*rig
	key *harness.Issuer
}

func newOffice(t *testing.T, c harness.ClusterConfig) *office {
	t.Helper()
	key := harness.NewIssuer(t)
	dir := t.TempDir()
	kit.WriteFile(t, filepath.Join(dir, "secret"), secret)
	c.Extra = key.YAML() + fmt.Sprintf(`admins: [{allow: 'true', roles: [view, kill, cluster]}]
webhooks: [{name: siem, token_file: %[2]s/secret}]
scim: [{name: hr, issuer: '%[1]s', token_file: %[2]s/secret}]`, issuer, dir)
	return &office{newRig(t, c), key}
}

// signIn signs a user in at a node. It returns a function that runs curfew for that user, with --agent.
func (o *office) signIn(t *testing.T, n *node, user string) func(args ...string) harness.Result {
	t.Helper()
	l := n.NewLaptop(t)
	l.SignInWithToken(t, n.Gateway, o.key.Token(t, user, nil))
	return func(args ...string) harness.Result { return l.Curfew(t, append(args, "--agent", n.Gateway)...) }
}

// A node that may have missed a kill obeys no administrator: after a restart, and after its removal. Root can act.
func TestKilledAdministratorCannotAct(t *testing.T) {
	t.Parallel()
	o := newOffice(t, harness.ClusterConfig{Nodes: 3})
	restarted, other, removed := o.nodes[0], o.nodes[1], o.nodes[2]
	eve, mallory := o.signIn(t, restarted, "eve"), o.signIn(t, removed, "mallory")
	for _, n := range []*node{restarted, removed} {
		n.CreateSession(t, "victim of "+n.Name, time.Hour)
	}
	if res := eve("cluster", "remove", removed.Name, patiently); res.Code != 0 {
		t.Fatalf("an administrator cannot act: %+v", res)
	}
	removed.saysRemoved(t)
	restarted.stop(t, other)
	other.Curfew(t, "kill", "--all")
	other.Stop(t)
	restarted.Launch(t)
	restarted.waitNotReady(t)
	for n, admin := range map[*node]func(...string) harness.Result{restarted: eve, removed: mallory} {
		for _, args := range [][]string{{"cluster", "token"}, {"sessions"}, {"kill", "--subject", "victim of " + n.Name}} {
			if res := admin(args...); res.Code == 0 || res.Stdout != "" ||
				!strings.Contains(strings.ToLower(res.Stderr), "sign in on another node") {
				t.Errorf("%s, curfew %v: %+v", o.place(n.Name), args, res)
			}
		}
		if k, res := n.KillJSON(t, "--subject", "victim of "+n.Name, "--wait", "100ms"); len(k.Sessions) != 1 {
			t.Errorf("%s, root: %+v", o.place(n.Name), res)
		}
	}
}

// A sign-out, a webhook and a deactivation report success only if all nodes have stored the end.
func TestOtherEndsWaitForAllNodes(t *testing.T) {
	t.Parallel()
	o := newOffice(t, harness.ClusterConfig{Nodes: 2})
	first, second := o.nodes[0], o.nodes[1]
	o.checkOtherEnds(t, "-together", 0, true)
	second.stop(t, first)
	o.checkOtherEnds(t, "-stopped", 3, false)
}

func (o *office) checkOtherEnds(t *testing.T, round string, wantCode int, wantSuccess bool) {
	first := o.nodes[0]
	if res := o.signIn(t, first, "alice"+round)("logout"); res.Code != wantCode {
		t.Errorf("%s, logout: want status %d: %+v", round, wantCode, res)
	}
	for _, r := range []harness.Request{
		{Method: http.MethodPost, Path: api.PathKill, ContentType: "application/json", Body: `{"subject":"bob"}`},
		{Method: http.MethodPost, Path: api.PathSCIM + "hr/Users", ContentType: "application/scim+json",
			Body: `{"userName":"bob","externalId":"bob","active":false}`},
	} {
		r.Token = secret
		status, body := first.Do(t, r)
		if wantSuccess && status >= 300 || !wantSuccess && status != http.StatusServiceUnavailable {
			t.Errorf("%s, %s: %d %s", round, r.Path, status, body)
		}
	}
	if list := first.MustCurfew(t, "sessions").Stdout; strings.Contains(list, "alice") {
		t.Errorf("%s: the session has not ended here:\n%s", round, list)
	}
}

// Connections cannot take the last file descriptors. Root and administrators can still kill.
func TestKillAtTheLimitOfDescriptors(t *testing.T) {
	t.Parallel()
	const limit = 256
	o := newOffice(t, harness.ClusterConfig{Nodes: 1, Wrapper: func(int) []string {
		return []string{peers.Find(t, "/usr/bin/prlimit", "prlimit"), fmt.Sprintf("--nofile=%d:%[1]d", limit)}
	}})
	n := o.nodes[0]
	admin := o.signIn(t, n, "officer")
	_, bystander := n.CreateSession(t, "bystander", time.Hour)
	for user, kill := range map[string]func(...string) harness.Result{
		"alice": admin, "bob": func(args ...string) harness.Result { return n.Curfew(t, args...) },
	} {
		_, creds := n.CreateSession(t, user, time.Hour)
		var streams []*stream
		for len(streams) < limit {
			s, err := n.open(t, creds, 0)
			if probe.IsEnd(t, err) {
				break
			}
			streams = append(streams, s)
		}
		var strangers []net.Conn
		for range limit {
			c := kit.Must(n.Host.Dial("", n.ServiceAddr(), harness.Timeout))(t)
			strangers = append(strangers, c)
		}
		res := kill("kill", "--subject", user)
		for _, c := range strangers {
			_ = c.Close()
		}
		if res.Code != 0 || len(streams) < limit/4 {
			t.Fatalf("kill of %s with %d connections: %+v", user, len(streams), res)
		}
		for _, s := range streams {
			s.mustEnd(t)
			_ = s.conn.Close()
		}
		harness.Eventually(t, "the agent to recover", func() error {
			_, err := n.open(t, bystander, 0)
			return err
		})
	}
	if !strings.Contains(n.Log(), "almost out of file descriptors") {
		t.Error("the log does not say why connections were refused")
	}
}
