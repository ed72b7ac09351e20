// SPDX-License-Identifier: Apache-2.0

package api

import "testing"

func TestJudgeDrill(t *testing.T) {
	good := DrilledStream{Bytes: 16, Verified: true, Layers: []string{"gate", "destroy"}}
	with := func(change func(*DrilledStream)) *DrilledStream {
		s := good
		change(&s)
		return &s
	}
	killWith := func(kind ProblemKind, over bool) Verdict {
		return Verdict{Over: over, Problems: []OrderProblem{kind.at("db1")}}
	}

	for name, c := range map[string]struct {
		deadline *DrilledStream
		kill     Verdict
		want     ProblemKind // empty: the drill passes without a problem
	}{
		"all is well":             {&good, Verdict{Over: true}, ""},
		"bytes after the end":     {with(func(s *DrilledStream) { s.BytesAfterEnd = 8 }), Verdict{}, ProblemDataAfterEnd},
		"sockets not verified":    {with(func(s *DrilledStream) { s.Verified = false }), Verdict{}, ProblemNotVerified},
		"an error":                {with(func(s *DrilledStream) { s.Error = "broke" }), Verdict{}, ProblemNotVerified},
		"no report":               {nil, Verdict{}, ProblemNotVerified},
		"the kill is not stored":  {&good, killWith(ProblemNotStored, false), ProblemNotStored},
		"a warning about a user":  {&good, killWith(ProblemProcessesUnseen, true), ""},
		"a problem is named once": {nil, killWith(ProblemNotVerified, false), ProblemNotVerified},
	} {
		nodes := []DrilledNode{{Name: "db1", State: DrillPassed, Kill: &good, Deadline: c.deadline}}
		v := JudgeDrill(nodes, c.kill)

		passes := v.Over && len(v.Problems) == 0 && nodes[0].State == DrillPassed
		fails := v.Failed() && len(v.Problems) == 1 && v.Has(c.want) && nodes[0].State == DrillFailed
		if (c.want == "" && !passes) || (c.want != "" && !fails) {
			t.Errorf("%s: %s, %+v", name, nodes[0].State, v)
		}
	}
}
