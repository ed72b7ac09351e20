// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
)

// A cancel takes up to ten round trips to its server, which can be far away. A node answers after about a second all
// the same, and says that a cancel is under way. The order then asks again until its own time is over. So a slow server
// never makes its node look silent.

// awaitAllCancels is awaitCancels for all members at the same time.
func (r *run) awaitAllCancels(ctx context.Context, q question, all answers) {
	slow := slices.DeleteFunc(all.sorted(), func(a answer) bool { return !a.Cancelling })

	var waiting sync.WaitGroup
	for i, a := range slow {
		waiting.Go(func() { slow[i] = r.awaitCancels(ctx, a.from, q, a) })
	}
	waiting.Wait()

	for _, a := range slow {
		all[a.from.ID] = a
		r.result.Took = api.Seconds(r.Clock.Boot().Sub(r.began))
	}
}

// awaitCancels brings the statements in a member's answer up to date.
func (r *run) awaitCancels(ctx context.Context, m roster.Member, q question, a answer) answer {
	if q.OnlyReport || q.Request.NoWait {
		return a
	}

	end := r.began.Add(cmp.Or(q.Request.Timeout.Duration(), askTimeout))
	ctx, cancel := context.WithTimeout(ctx, end.Sub(r.Clock.Boot()))
	defer cancel()

	q.OnlyStatements = true
	for a.Cancelling && ctx.Err() == nil {
		if r.Agent.InHurry() {
			break
		}

		q.Age = r.Clock.Boot().Sub(r.began)
		later, err := q.kind().AskOne(ctx, r.Fanout, m.ID, q)
		if err != nil {
			break // the last answer holds
		}

		later.Cancelled += a.Cancelled
		later.Finished += a.Finished
		a.statementsAnswer = later.statementsAnswer
	}
	return a
}
