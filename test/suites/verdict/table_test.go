// SPDX-License-Identifier: Apache-2.0

package verdict

import (
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/jwt"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// answer is what the sender of an order gets: an exit code or an HTTP status, and a text.
type answer struct {
	status int
	text   string
}

func ofCommand(res harness.Result) answer { return answer{res.Code, res.Stderr} }

func (u *user) post(t *testing.T, path, contentType, body string) answer {
	status, text := u.front.Do(t, harness.Request{Method: http.MethodPost, Path: path, ContentType: contentType,
		Body: body, Token: secret})
	return answer{status, text}
}

// An order is a row of the table. Its user has the name of the row.
type order struct {
	name             string
	success, failure int
	action           string // of its audit record
	send             func(*testing.T, *user) answer
}

var orders = []order{
	{"kill", 0, 3, api.AuditKill, func(t *testing.T, u *user) answer {
		return ofCommand(u.front.Curfew(t, "kill", "--subject", u.name))
	}},
	{"lock", 0, 3, api.AuditLock, func(t *testing.T, u *user) answer {
		return ofCommand(u.front.Curfew(t, "lock", "--subject", u.name, "--reason", "left"))
	}},
	{"connection", 0, 3, api.AuditKill, func(t *testing.T, u *user) answer {
		return ofCommand(u.front.Curfew(t, "kill", "--connection", u.connection, "--node", u.back.Name))
	}},
	{"webhook", 200, 503, api.AuditKill, func(t *testing.T, u *user) answer {
		return u.post(t, api.PathKill, "application/json", fmt.Sprintf(`{"subject":%q}`, u.name))
	}},
	{"scim", 201, 503, api.AuditOrder, func(t *testing.T, u *user) answer {
		return u.post(t, api.PathSCIM+"hr/Users", "application/scim+json",
			fmt.Sprintf(`{"userName":%q,"externalId":%[1]q,"active":false}`, u.name))
	}},
	{"signal", 202, 202, api.AuditOrder, func(t *testing.T, u *user) answer { // it does not wait for the verdict
		return u.post(t, api.PathSignals+"idp", "application/secevent+jwt",
			u.key.Key.SignEvent(t, jwt.Event{Issuer: issuer, Subject: u.name, Type: "session-revoked"}))
	}},
	{"logout", 0, 3, api.AuditOrder, func(t *testing.T, u *user) answer {
		return ofCommand(u.laptop.Curfew(t, "logout"))
	}},
	{"remove-connector", 0, 3, api.AuditCluster, func(t *testing.T, u *user) answer {
		return ofCommand(u.front.Curfew(t, "cluster", "remove", "--connector", u.name))
	}},
	{"remove-node", 0, 3, api.AuditCluster, func(t *testing.T, u *user) answer {
		return ofCommand(u.front.Curfew(t, "cluster", "remove", u.Nodes[2].Name))
	}},
}

// A problem is a column of the table. It happens on the node back.
type problem struct {
	kind           api.ProblemKind
	text, forUsers string
	spares         []string // the orders that succeed all the same
	configure      func(*testing.T, *harness.ClusterConfig)
	cause          func(*testing.T, *site) // is called when all users are connected
}

var problems = []problem{
	{kind: "none"},
	{
		kind: api.ProblemStatementMayRun, text: "1 statement may still be running on ", forUsers: "statement",
		spares:    []string{"remove-connector", "remove-node"}, // the statements pass neither
		configure: func(_ *testing.T, c *harness.ClusterConfig) { c.Services = shop },
	},
	{
		kind: api.ProblemNodeSilent, text: "no response from ", forUsers: "hasn't confirmed",
		cause:     func(t *testing.T, s *site) { kit.Check(t, netfault.Cut(s.Net, 1)) },
		configure: func(_ *testing.T, c *harness.ClusterConfig) { c.Service = harness.ServesWhileCutOff },
	},
	{
		kind: api.ProblemNotStored, text: "not stored on ", forUsers: "wasn't stored",
		spares: []string{"connection"}, // there is nothing to store
		cause:  func(t *testing.T, s *site) { breakDisk(t, s.back) },
	},
	{
		kind: api.ProblemNotVerified, text: "not proven on ", forUsers: "may still be open",
		spares:    []string{"remove-connector", "remove-node"},
		configure: func(_ *testing.T, c *harness.ClusterConfig) { c.Extra = "enforcement: userspace\n" },
	},
}

// breakDisk makes each write of a node's proxy process to a file fail, until the test ends.
func breakDisk(t *testing.T, n *harness.Node) {
	pid := fmt.Sprint(n.ProxyPID(t))
	var owner syscall.Stat_t
	kit.Check(t, syscall.Stat("/proc/"+pid, &owner))

	limit := func(bytes string) {
		cmd := exec.Command(peers.Find(t, "/usr/bin/prlimit", "prlimit"), "--pid", pid, "--fsize="+bytes+":")
		// Root would need CAP_SYS_RESOURCE.
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: owner.Uid, Gid: owner.Gid}}
		kit.Check(t, cmd.Run())
	}
	limit("0")
	t.Cleanup(func() { limit("unlimited") })
}

// In each cell, the status, the text and the audit record must agree. Only TestJudge has the problem connection-left.
// It needs a socket that neither the kernel nor the proxy process ends, and that process resets its sockets by itself.
func TestEachOrderWithEachProblem(t *testing.T) {
	t.Parallel()
	for _, p := range problems {
		t.Run(string(p.kind), func(t *testing.T) {
			t.Parallel()
			users := p.prepare(t)
			cell := func(o order) {
				t.Run(o.name, func(t *testing.T) { checkCell(t, users[o.name], o, p) })
			}

			last := len(orders) - 1 // it changes the cluster
			var sending sync.WaitGroup
			for _, o := range orders[:last] {
				sending.Go(func() { cell(o) })
			}
			sending.Wait()
			cell(orders[last])
		})
	}
}

func (p problem) prepare(t *testing.T) map[string]*user {
	c := harness.ClusterConfig{Nodes: 3}
	if p.configure != nil {
		p.configure(t, &c)
	}
	s := startSite(t, c)
	if c.Services == shop {
		s.startDatabase(t)
	}

	users := map[string]*user{}
	for _, o := range orders {
		if o.action == api.AuditCluster {
			users[o.name] = &user{site: s, name: o.name}
			continue
		}

		u := s.signIn(t, o.name)
		if s.database != nil {
			u.beginStatement(t)
		} else {
			u.connect(t, s.back)
		}
		u.noteConnection(t, s.back)
		users[o.name] = u
	}

	if p.cause != nil {
		p.cause(t, s)
	}
	return users
}

func checkCell(t *testing.T, u *user, o order, p problem) {
	fails := p.text != "" && !slices.Contains(p.spares, o.name)
	got := o.send(t, u)

	status := o.success
	if fails {
		status = o.failure
	}
	if got.status != status {
		t.Fatalf("want status %d: %+v", status, got)
	}

	switch namesNode := strings.Contains(got.text, u.back.Name); {
	case status == o.success:
		if strings.Contains(got.text, "error") {
			t.Errorf("a success says: %s", got.text)
		}
	case o.name == "logout":
		if !strings.Contains(got.text, p.forUsers) || namesNode {
			t.Errorf("want %q, and no node: %s", p.forUsers, got.text)
		}
	case !strings.Contains(got.text, p.text) || !namesNode:
		t.Errorf("want %q and the node: %s", p.text, got.text)
	}

	recorded := u.recordOf(t, o)
	var want, have []string
	if fails {
		want = []string{string(p.kind), u.back.Name}
	}
	for _, failure := range recorded.Verdict.Failures() {
		have = append(have, string(failure.Kind), failure.Node)
	}
	if recorded.Verdict.Over == fails || !slices.Equal(have, want) {
		t.Errorf("the audit record has %+v, want the failure %v", *recorded.Verdict, want)
	}
	if p.text == "" && o.action != api.AuditCluster && !(&api.AuditQuery{Service: "echo"}).Matches(&recorded) {
		t.Errorf("a search for the service at the other node misses the record: %+v", recorded)
	}
	if recorded.Kill != nil && recorded.Kill.Verified == fails {
		t.Errorf("the audit record has verified: %t", recorded.Kill.Verified)
	}
}

// recordOf waits for the audit record of an order.
func (u *user) recordOf(t *testing.T, o order) (found api.AuditRecord) {
	isAbout := func(r api.AuditRecord) bool {
		switch {
		case r.Verdict == nil:
			return false
		case o.name == "remove-node":
			return strings.Contains(r.Message, u.Nodes[2].Name)
		case o.name == "connection":
			return r.Kill.Selected.Connection != 0
		}
		return (&api.AuditQuery{Subject: u.name}).Matches(&r) || strings.Contains(r.Message, "connector "+u.name)
	}

	harness.Eventually(t, "the audit record", func() error {
		res, err := u.front.Control.Audit(t.Context(), api.AuditQuery{Action: o.action, Node: u.front.Name, Limit: 100})
		i := slices.IndexFunc(res.Records, isAbout)
		if i < 0 {
			return errors.Join(err, fmt.Errorf("it is not among %+v", res.Records))
		}
		found = res.Records[i]
		return nil
	})
	return found
}
