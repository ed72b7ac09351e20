// SPDX-License-Identifier: Apache-2.0

package soak

import (
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

func checksOf(found []violation) (checks []string) {
	for _, v := range found {
		checks = append(checks, v.check)
	}
	return checks
}

// cutAt100 returns a history with one connection through the first node. It passes frames until 90, and is cut at 100.
func cutAt100() (*history, *connection) {
	h := newHistory(42)
	c := &connection{protocol: "ssh", session: "s", dialed: 10, opened: 20, ended: 100, lastSent: [2]moment{90, 90}}
	h.connections = []*connection{c}
	return h, c
}

func TestJudgeOfEnds(t *testing.T) {
	kill := func(began, binds moment) end { return end{"kill", began, [nodeCount]moment{binds, began, began}} }
	for name, tc := range map[string]struct {
		ends     []end
		lastSent [2]moment
		want     []string
	}{
		"a kill explains a cut":          {[]end{kill(80, 95)}, [2]moment{90, 90}, nil},
		"late to the upstream":           {[]end{kill(80, 95)}, [2]moment{96, 90}, []string{lateByte}},
		"late to the client":             {[]end{kill(80, 95)}, [2]moment{90, 96}, []string{lateByte}},
		"a silent node promises nothing": {[]end{kill(50, never)}, [2]moment{90, 90}, nil},
		"a repeated kill binds it":       {[]end{kill(50, never), kill(70, 80)}, [2]moment{90, 0}, []string{lateByte}},
		"the first promise counts":       {[]end{kill(50, 60), kill(70, 95)}, [2]moment{90, 0}, []string{lateByte}},
		"a cut before the kill":          {[]end{kill(101, 110)}, [2]moment{90, 90}, []string{causelessCut}},
		"no end":                         {nil, [2]moment{90, 90}, []string{causelessCut}},
	} {
		h, c := cutAt100()
		h.ends["s"], h.ends["other"], c.lastSent = tc.ends, []end{kill(1, 2)}, tc.lastSent
		if got := checksOf(h.judgeConnections()); !slices.Equal(got, tc.want) {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}

func TestJudgeOfCrashes(t *testing.T) {
	cut, refusal := []string{causelessCut}, []string{causelessNo}
	for name, tc := range map[string]struct {
		crash   crash
		refused bool
		want    []string
	}{
		"on its node":              {crash{0, span{0, never}, span{95, 98}, 120}, false, nil},
		"on another node":          {crash{1, span{0, never}, span{95, 98}, 120}, false, cut},
		"after the cut":            {crash{0, span{0, never}, span{101, 105}, 120}, false, cut},
		"that it has outlived":     {crash{0, span{0, never}, span{50, 60}, 120}, false, cut},
		"of its old process":       {crash{0, span{5, 30}, span{95, 98}, 98}, false, nil},
		"of an older process":      {crash{0, span{0, 5}, span{95, 98}, 98}, false, cut},
		"of a younger old process": {crash{0, span{30, 60}, span{95, 98}, 98}, false, cut},
		"during a refusal":         {crash{1, span{0, never}, span{2, 3}, 50}, true, nil},
		"before a refusal":         {crash{1, span{0, never}, span{2, 3}, 5}, true, refusal},
	} {
		h, c := cutAt100()
		if h.crashes = []*crash{&tc.crash}; tc.refused {
			c.node, c.opened, c.lastSent = noNode, 0, [2]moment{}
		}
		if got := checksOf(h.judgeConnections()); !slices.Equal(got, tc.want) {
			t.Errorf("a crash %s: got %q, want %q", name, got, tc.want)
		}
	}
}

func TestJudgeOfPayload(t *testing.T) {
	for name, frames := range map[string][]frame{
		"lost": {{number: 0}, {number: 2}}, "repeated": {{number: 0}, {number: 0}}, "foreign": {{connection: 9}},
	} {
		h, c := cutAt100()
		c.closedByClient = true
		for _, f := range frames {
			c.arrived(f, toClient, noNode, 50)
		}
		if got := checksOf(h.judgeConnections()); !slices.Equal(got, []string{wrongByte}) {
			t.Errorf("a %s frame: got %q", name, got)
		}
	}
}

func TestJudgeOfTheTrail(t *testing.T) {
	id := session.ID{1}
	records := []api.AuditRecord{{Action: api.AuditKill, Reason: "r",
		Kill: &api.AuditedKill{Sessions: []api.AuditedSession{{ID: id}}}}}
	for name, tc := range map[string]struct {
		order order
		want  int
	}{
		"recorded":            {order{reason: "r", sessions: []string{id.String()}}, 0},
		"missing":             {order{reason: "other"}, 1},
		"reported as missing": {order{reason: "other", unrecorded: true}, 0},
		"at another node":     {order{reason: "r", node: "other"}, 1},
		"without its session": {order{reason: "r", sessions: []string{"other"}}, 1},
		"without its lock":    {order{reason: "r", lock: true}, 1},
	} {
		h := &history{orders: []order{tc.order}}
		if got := h.judgeTrail(records, 0); len(got) != tc.want {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

func TestJudgeOfLevels(t *testing.T) {
	first := usage{30, 60, 20_000}
	for later, want := range map[usage]int{
		{32, 65, 30_000}: 0, {40, 60, 20_000}: 1, {30, 80, 20_000}: 1, {30, 60, 33_000}: 1,
	} {
		if got := newHistory(1).judgeLevel("a process", first, later, 1); len(got) != want {
			t.Errorf("%+v: got %+v", later, got)
		}
	}
}

func TestMessageHasSeedTimeConnectionAndEvents(t *testing.T) {
	h, c := cutAt100()
	c.ended, h.events = 2.5e9, []event{{2e9, "reload at node1"}}
	message := h.describe(h.judgeConnections()[0])
	for _, want := range []string{causelessCut, "seed 42", "2.500s", "connection 0 (ssh", "reload at node1"} {
		if !strings.Contains(message, want) {
			t.Errorf("%q is not in:\n%s", want, message)
		}
	}
}

func TestSessionsExcuseNoGrowthOfThePrivilegedProcess(t *testing.T) {
	first := usage{descriptors: 44, memoryKiB: 13_000}
	if limit := first.limit(10_000); limit.memoryKiB > 22_000 {
		t.Errorf("got the limit %+v", limit)
	}
}
