// SPDX-License-Identifier: Apache-2.0

package directory

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
)

// askTimeout limits the wait for one answer of another node.
const askTimeout = 3 * time.Second

// Question returns the question about provisioned users, for one type of request. All share one handler.
func Question[Request, Reply any]() fanout.Question[Request, Reply] {
	return fanout.Question[Request, Reply]{Kind: fanout.KindSCIM, Timeout: askTimeout, WhileMoving: time.Minute}
}

// ask asks one member about records.
func (d *Directory) ask(ctx context.Context, m roster.Member, q request) (reply, error) {
	answer, err := Question[request, reply]().AskOne(ctx, d.cfg.Fanout, m.ID, q)
	if err != nil {
		return reply{}, fmt.Errorf("node %s: %w", m.Name, err)
	}
	return answer, nil
}

// AskReachable asks the members that are not known to be down, and returns the replies that arrive. The error
// names the silent ones.
func AskReachable[Reply any](ctx context.Context, f *fanout.Fanout, request any) (replies []Reply, all error) {
	for r := range Question[any, Reply]().Ask(ctx, f, f.Members.Reachable(), request) {
		if r.Err != nil {
			all = errors.Join(all, fmt.Errorf("node %s: %w", r.Name, r.Err))
		} else {
			replies = append(replies, r.Answer)
		}
	}
	return replies, all
}
