// SPDX-License-Identifier: Apache-2.0

package confirm

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// A node acknowledges only what it has stored. So a node whose disk has failed looks like one that does not answer. A
// kill that has waited for half of its time asks the other nodes about their disks.

// maxDiskError limits the error of another node, in characters.
const maxDiskError = 400

// askUnstored has the age of an order, as text. The answer is the error of the disk since then, or empty.
var askUnstored = fanout.Raw{Kind: fanout.KindUnstored}

// watchDisks asks the other nodes after a delay whether they have failed to store an order since began. Stop ends that,
// and returns their errors by ID.
func (c *Confirmer) watchDisks(ctx context.Context, began session.Instant,
	delay time.Duration) (stop func() map[roster.ID]string) {
	ctx, cancel := context.WithCancel(ctx)
	failed := map[roster.ID]string{}

	var asking sync.WaitGroup
	asking.Go(func() {
		wait.For(ctx, delay)
		if ctx.Err() != nil || began == 0 {
			return
		}

		var late []roster.Member
		for _, x := range c.cfg.Engine.Nodes() {
			if x.Outbox > 0 {
				late = append(late, c.memberOf(x))
			}
		}

		age := c.cfg.Clock.Boot().Sub(began)
		for r := range askUnstored.Ask(ctx, c.cfg.Fanout, late, []byte(age.String())) {
			if len(r.Answer) > 0 {
				failed[r.ID] = fmt.Sprintf("%.*s", maxDiskError, r.Answer)
			}
		}
	})

	return func() map[roster.ID]string {
		cancel()
		asking.Wait()
		return failed
	}
}

func (c *Confirmer) answerUnstored(_ context.Context, _ roster.ID, request []byte) ([]byte, error) {
	age, err := time.ParseDuration(string(request))
	if err != nil {
		return nil, fmt.Errorf("disk query: %w", err)
	}
	if failure := c.cfg.Engine.Unstored(age); failure != nil {
		return []byte(failure.Error()), nil
	}
	return nil, nil
}
