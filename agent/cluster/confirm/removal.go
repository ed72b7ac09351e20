// SPDX-License-Identifier: Apache-2.0

package confirm

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/gossip"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// removalPause is the time between two attempts to send a removal to a member.
const removalPause = 250 * time.Millisecond

// AskToRemove has a JSON list of pki.Removal. A member answers when it has stored and applied them.
var AskToRemove = fanout.Question[[]byte, fanout.Nothing]{Kind: fanout.KindRemove}

// Removals has the other members confirm some removals, by the same rules as a kill. It returns the outcome at each.
// For patience, see Send.
func (c *Confirmer) Removals(ctx context.Context, patience time.Duration, list []pki.Removal) (nodes []api.KilledNode) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(patience, askTimeout)+askTimeout) // the rest is for the witnesses
	defer cancel()

	diskErrors := map[roster.ID]string{}
	var stored []roster.Member
	confirm := func(ctx context.Context, _ session.Instant) (failed []string) {
		asked := roster.IDs(c.members.Others())
		for _, r := range c.Send(ctx, patience, list) {
			switch {
			case c.members.IsRemoved(r.ID): // meanwhile
			case r.Err == nil:
				stored = append(stored, r.Member)
			default:
				failed = append(failed, string(r.ID))
				diskErrors[r.ID] = diskErrorIn(r.Err)
			}
		}

		newcomers := slices.DeleteFunc(roster.IDs(c.members.Others()), func(id string) bool {
			return slices.Contains(asked, id) || slices.Contains(roster.IDs(stored), id)
		})
		return append(failed, newcomers...)
	}
	missing := c.unconfirmed(ctx, c.cfg.Clock.Boot(), confirm, nil)

	for _, m := range stored {
		if indexOf(missing, string(m.ID)) < 0 {
			nodes = append(nodes, storedAt(m))
		}
	}
	for i, p := range missing {
		missing[i].Stopped = p.Stopped || c.standing.RecordOf(p.ID).Stopped
	}
	return append(nodes, c.killedElsewhere(nil, missing, diskErrors)...)
}

// Send sends some removals to the reachable members. It returns a reply for each other member, in the order of their
// IDs. With a patience above zero, it goes on trying for that long, also at members that seem to be down. A slow member
// can seem so.
func (c *Confirmer) Send(ctx context.Context, patience time.Duration,
	list []pki.Removal) []fanout.Reply[fanout.Nothing] {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(patience, askTimeout))
	defer cancel()

	body, _ := json.Marshal(list) // strings and numbers: never fails
	view := c.standing.View()
	send := func(ctx context.Context, m roster.Member) (none fanout.Nothing, err error) {
		awaited := patience > 0 && !view.WouldPass(c.standing.FactsOf(m.ID))
		if !awaited && !m.MayAnswer() {
			return none, fanout.ErrDown
		}

		_, err = AskToRemove.AskOne(ctx, c.cfg.Fanout, m.ID, body)
		for awaited && isUnanswered(err) && ctx.Err() == nil {
			wait.For(ctx, removalPause)
			_, err = AskToRemove.AskOne(ctx, c.cfg.Fanout, m.ID, body)
		}
		return none, err
	}

	byID := func(a, b fanout.Reply[fanout.Nothing]) int { return cmp.Compare(a.ID, b.ID) }
	return slices.SortedFunc(fanout.Each(ctx, c.members.Others(), send), byID)
}

func isUnanswered(err error) bool {
	_, refused := errors.AsType[*gossip.RefusedError](err)
	return err != nil && !refused
}

// diskErrorIn returns why another node could not store a removal, or "" if it has not said so.
func diskErrorIn(answer error) string {
	if refused, ok := errors.AsType[*gossip.RefusedError](answer); ok {
		_, cause, _ := strings.Cut(refused.Text, pki.ErrNotStored.Error()+": ")
		return fmt.Sprintf("%.*s", maxDiskError, cause)
	}
	return ""
}
