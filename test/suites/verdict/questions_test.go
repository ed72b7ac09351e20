// SPDX-License-Identifier: Apache-2.0

package verdict

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/cilium/ebpf/link"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/test/kit"
)

// These are the rows of TestEachQuestionAtEachMember. Each plants something at the node back, and later asks for it.

// finding is what a result says about the node back.
type finding struct {
	shown   bool // it has what was planted there
	missing bool // it names a member of that name as stopped, silent, too old or removed
}

type question struct {
	name  string
	plant func(*testing.T, *user)
	ask   func(*testing.T, *user) (_ finding, result any)
}

// questions has the drill last, because its open gate would disturb the others.
var questions = []question{
	{"kill", plantStatement, func(t *testing.T, u *user) (finding, any) { return u.order(t, "kill", "--subject", u.name) }},
	{"lock", plantStatement, func(t *testing.T, u *user) (finding, any) {
		return u.order(t, "lock", "--subject", u.name, "--reason", "left")
	}},
	{"dry-run", plantLeftover, func(t *testing.T, u *user) (finding, any) {
		return u.order(t, "kill", "--dry-run", "--subject", u.name)
	}},
	{"kill-connection", plantStatement, func(t *testing.T, u *user) (finding, any) {
		if len(u.connection) < 10 { // earlier releases count from 1 on each node
			return u.order(t, "kill", "--connection", u.connection, "--node", u.back.Name)
		}
		return u.order(t, "kill", "--connection", u.connection)
	}},
	{"deactivation", plantStatement, askByDeactivation},
	{"explain", plantConnection, askToExplain},
	{"sessions", plantConnection, askForSessions},
	{"connections", plantConnection, askForConnections},
	{"audit", plantConnection, askForRecords},
	{"drill", func(*testing.T, *user) {}, askToDrill},
}

func plantStatement(t *testing.T, u *user) {
	u.beginStatement(t)
	u.noteConnection(t, u.back)
}

// plantLeftover leaves a statement without its connection.
func plantLeftover(t *testing.T, u *user) {
	plantStatement(t, u)
	u.back.Curfew(t, "kill", "--connection", u.connection, "--node", u.back.Name) // it cannot stop the statement
}

func plantConnection(t *testing.T, u *user) { u.connect(t, u.back) }

func (u *user) isBack(node string) bool { return strings.HasPrefix(node, u.back.Name) } // a short ID can follow

// order runs a command with the result of a kill. A success must neither have a statement nor lack a member.
func (u *user) order(t *testing.T, args ...string) (found finding, _ any) {
	out := u.front.Curfew(t, append(args, "-o", "json")...)
	var res api.KillResult
	if err := json.Unmarshal([]byte(out.Stdout), &res); err != nil {
		t.Errorf("%v: %+v", err, out)
	}

	found.shown = slices.ContainsFunc(res.Running, func(s api.RunningStatement) bool {
		return s.User == u.name && u.isBack(s.Node)
	})
	found.missing = slices.ContainsFunc(res.Nodes, func(n api.KilledNode) bool {
		return u.isBack(n.Name) && (!n.Settled() || n.Outdated || n.StatementsUnseen)
	}) || slices.ContainsFunc(res.RemovedMayServe, u.isBack)

	if out.Code == 0 && !res.DryRun && (found.shown || len(api.UnsettledNodes(res.Nodes)) > 0) {
		t.Errorf("the order has succeeded: %+v", out)
	}
	return found, out
}

func askByDeactivation(t *testing.T, u *user) (found finding, _ any) {
	got := u.post(t, api.PathSCIM+"hr/Users", "application/scim+json",
		fmt.Sprintf(`{"userName":%q,"externalId":%[1]q,"active":false}`, u.name))

	says := func(text string) bool {
		return got.status == http.StatusServiceUnavailable && strings.Contains(got.text, text)
	}
	found.shown = says("1 statement may still be running on "+u.back.Name) ||
		says("1 statement may still run on "+u.back.Name) // in the words of the last release
	found.missing = says("no response from "+u.back.Name) || says("unreachable nodes: "+u.back.Name) // after its lease
	return found, got
}

func askToExplain(t *testing.T, u *user) (found finding, _ any) {
	e, err := u.front.Control.Explain(t.Context(), api.ExplainQuery{Service: "shop", Subject: u.name})
	if err != nil {
		t.Error(err)
	}

	found.shown = slices.ContainsFunc(e.Nodes, func(n api.NodeExplanation) bool {
		return u.isBack(n.Node) && len(n.Access) > 0
	})
	found.missing = slices.ContainsFunc(slices.Concat(e.Silent, e.Outdated, e.Stopped), u.isBack)
	return found, e
}

func askForSessions(t *testing.T, u *user) (found finding, _ any) {
	res, err := u.front.Control.ClusterSessions(t.Context(), u.name, false, control.Filter{})
	if err != nil || len(res.Sessions) != 1 {
		t.Errorf("%+v, %v", res, err)
		return found, res
	}

	found.shown = slices.ContainsFunc(res.Sessions[0].Nodes, u.isBack)
	found.missing = slices.ContainsFunc(slices.Concat(res.Silent, res.Outdated), u.isBack)
	return found, res
}

func askForConnections(t *testing.T, u *user) (found finding, _ any) {
	res, err := u.front.Control.ClusterConnections(t.Context(), control.ConnectionFilter{Subject: u.name}, control.Filter{})
	if err != nil {
		t.Error(err)
	}

	found.shown = slices.ContainsFunc(res.Connections, func(c api.NodeConnection) bool { return u.isBack(c.Node) })
	found.missing = slices.ContainsFunc(slices.Concat(res.Silent, res.Outdated), u.isBack)
	return found, res
}

func askForRecords(t *testing.T, u *user) (found finding, _ any) {
	query := api.AuditQuery{Subject: u.name, Service: "echo", Limit: 100}
	page, err := u.front.Control.AuditRecords(t.Context(), api.AuditSearch{AuditQuery: query})
	if err != nil {
		t.Error(err)
	}

	found.shown = slices.ContainsFunc(page.Records, func(r api.AuditRecord) bool { return u.isBack(r.Node) })
	found.missing = slices.ContainsFunc(page.Notices, func(n api.SearchNotice) bool {
		return u.isBack(n.Node) && (n.Kind == api.NoticeSilent || n.Kind == api.NoticeRemoved)
	})
	return found, page
}

func askToDrill(t *testing.T, u *user) (found finding, _ any) {
	gate, err := link.LoadPinnedLink(filepath.Join("/sys/fs/bpf/curfew", u.back.Name, "gate_egress"), nil)
	if err == nil { // a stopped node has none
		kit.Check(t, errors.Join(gate.Detach(), gate.Close()))
	}

	res, err := u.front.Control.Drill(t.Context())
	kit.Check(t, api.ExceptVerdict(err))

	for _, n := range res.Nodes {
		if u.isBack(n.Name) {
			found.shown = found.shown || (n.State == api.DrillFailed && !res.Verdict.Over)
			found.missing = found.missing || (n.State != api.DrillFailed && n.State != api.DrillPassed)
		}
	}
	found.missing = found.missing || res.Verdict.Has(api.ProblemRemovedNode)
	return found, res
}
