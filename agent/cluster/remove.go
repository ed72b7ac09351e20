// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/gossip"
	"github.com/curfew-proxy/curfew/gossip/pki"
	"github.com/curfew-proxy/curfew/internal/dialout"
)

const (
	// maxRemovalWait limits api.ClusterChange.Timeout.
	maxRemovalWait = time.Minute
	// removalPause is the time between two attempts to send a removal to a member.
	removalPause = 250 * time.Millisecond
)

// Remove carries out req.Remove or req.Reset, and returns what each member has confirmed, this node first. The others
// learn of it by anti-entropy. A repeated removal asks all members again. The caller judges and records the result.
func (n *Node) Remove(ctx context.Context, req api.ClusterChange) (res api.KillResult, err error) {
	ctx = context.WithoutCancel(ctx) // the members must learn of it even if the operator hangs up
	if req.Reset {
		res, err = n.reset(ctx)
	} else {
		res, err = n.remove(ctx, req.Remove, req.Timeout.Duration())
	}

	res.RemovedMayServe = n.RemovedMayServe()
	return res, n.explain(err)
}

// DescribeRemoval returns the text for the audit record of Node.Remove.
func DescribeRemoval(req api.ClusterChange) string {
	if req.Reset {
		return "new root: all other nodes have to join again"
	}
	return req.Remove + " is removed"
}

func (n *Node) remove(ctx context.Context, text string, wait time.Duration) (api.KillResult, error) {
	id, err := n.find(text)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == api.CodeNotFound {
		return n.removeAgain(ctx, text, wait, err)
	}
	if err != nil {
		return api.KillResult{}, err
	}
	if n.IsRemoved(id) {
		return n.expel(ctx, wait, id)
	}

	stops := n.records.get(id).StopsIfRemoved
	willReport := stops && n.cfg.Carrier == nil && slices.Contains(n.Reachable(), id) // see sendStopReport

	// The note comes first, so that no crash leaves a removal without it. If its write fails, expel repeats that.
	if note, err := n.cfg.Identity.AddNote(pki.NoteMayServe, id, n.nameOf(id)); note == nil {
		return api.KillResult{}, err
	}

	res, err := n.expel(ctx, wait, id)
	if err == nil && willReport {
		n.awaitStopReport(ctx, id)
	}
	return res, err
}

// removeAgain repeats the removals of all that has had a name, or returns notFound. A connector of that name may have
// joined since, and no longer be listed. Only a new removal covers it.
func (n *Node) removeAgain(ctx context.Context, text string, wait time.Duration,
	notFound error) (api.KillResult, error) {
	name := strings.ToLower(text)
	var ids []string
	var generation dialout.Generation
	var wasNodeName bool
	for _, r := range n.cfg.Identity.RemovedSince(time.Time{}, math.MaxInt) {
		switch {
		case r.IsNote() || !isCalled(r.Node, r.Name, text):
		case n.describeRevocation(r) == "":
			ids = append(ids, r.Node)
			wasNodeName = wasNodeName || strings.EqualFold(r.Name, name)
		case r.Name == name:
			generation = max(generation, dialout.GenerationOf(r))
		}
	}

	takesConnectors := n.cfg.TakesConnectors != nil && n.cfg.TakesConnectors()
	mayBeConnector := generation > 0 || (wasNodeName && takesConnectors)
	if mayBeConnector && dialout.CheckName(name) == nil {
		id := dialout.RemovalID(name, generation.Next(n.cfg.Clock.Wall()))
		if err := n.revoke(id, name); err != nil {
			return api.KillResult{}, err
		}
		ids = append(ids, id)
	}

	if len(ids) == 0 {
		return api.KillResult{}, notFound
	}
	return n.expel(ctx, wait, ids...)
}

// expel makes all members refuse some nodes or connectors. For wait, see sendRemoval.
func (n *Node) expel(ctx context.Context, wait time.Duration, ids ...string) (api.KillResult, error) {
	var unstored error // each write has all earlier removals, so the last one counts
	for _, id := range ids {
		record, err := n.cfg.Identity.Remove(id, n.nameOf(id))
		if record == nil {
			return api.KillResult{}, err
		}
		unstored = err

		if r, _ := n.cfg.Identity.Removal(id); n.describeRevocation(r) == "" {
			n.forget(id)
		}
	}
	n.revoked()

	res := n.spreadRemoval(ctx, min(max(wait, 0), maxRemovalWait), ids, unstored)
	if len(api.UnsettledNodes(res.Nodes)) == 0 {
		for _, id := range ids {
			n.notePassed(ctx, id)
		}
	}
	return res, nil
}

// spreadRemoval has the members confirm a removal, by the same rules as a kill. Unstored is the error of this node's disk.
func (n *Node) spreadRemoval(ctx context.Context, wait time.Duration, ids []string, unstored error) api.KillResult {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(wait, askTimeout)+askTimeout) // the rest is for the witnesses
	defer cancel()

	res := n.removedHere(unstored)
	diskErrors := map[string]string{}
	var stored []string
	confirm := func(ctx context.Context, _ session.Instant) (failed []string) {
		answers := n.sendRemoval(ctx, wait, ids...)
		for _, member := range n.memberIDs() {
			err, asked := answers[member]
			if asked && err == nil {
				stored = append(stored, member)
			} else if member != n.self() {
				failed = append(failed, member)
				diskErrors[member] = diskErrorIn(err)
			}
		}
		return failed
	}
	n.engine.MembersChanged()
	missing := n.unconfirmed(ctx, n.cfg.Clock.Boot(), confirm, nil)

	for _, member := range stored {
		if !slices.ContainsFunc(missing, func(p peer) bool { return p.ID == member }) {
			res.Nodes = append(res.Nodes, n.storedAt(member))
		}
	}
	for i, p := range missing {
		missing[i].Stopped = p.Stopped || n.records.get(p.ID).Stopped
	}
	res.Nodes = append(res.Nodes, n.killedElsewhere(nil, missing, diskErrors)...)
	return res
}

// sendRemoval sends the removals of some IDs and their notes to the reachable members. It returns their answers by ID.
// With a wait above zero, it goes on trying for that long, also at members that seem to be down: a slow one does.
func (n *Node) sendRemoval(ctx context.Context, wait time.Duration, ids ...string) map[string]error {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(wait, askTimeout))
	defer cancel()

	var list []pki.Removal
	for _, id := range ids {
		list = append(list, n.cfg.Identity.NotesOf(id)...)
		if r, ok := n.cfg.Identity.Removal(id); ok {
			list = append(list, r)
		}
	}
	body, _ := json.Marshal(list) // strings and numbers: never fails

	answers := map[string]error{}
	var mu sync.Mutex
	var asking sync.WaitGroup
	view := n.view()
	for _, member := range n.memberIDs() {
		awaited := wait > 0 && !view.WouldPass(n.factsOf(member))
		if member == n.self() || (!awaited && !slices.Contains(view.Running, member)) {
			continue
		}

		asking.Go(func() {
			_, err := n.ask(ctx, member, askRemove, body)
			for awaited && isUnanswered(err) && ctx.Err() == nil {
				pause(ctx, removalPause)
				_, err = n.ask(ctx, member, askRemove, body)
			}

			mu.Lock()
			defer mu.Unlock()
			answers[member] = err
		})
	}
	asking.Wait()
	return answers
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

func (n *Node) removedHere(unstored error) api.KillResult {
	res := api.KillResult{Verified: true, StatementsChecked: true, RemovedMayServe: n.RemovedMayServe()}
	if unstored != nil {
		res.Unstored = unstored.Error()
	}
	res.Nodes = []api.KilledNode{n.killedHere(res, 0)}
	return res
}

// storeError returns err, or else the error of this node's disk.
func storeError(res api.KillResult, err error) error {
	if err == nil && res.Unstored != "" {
		return errors.New(res.Unstored)
	}
	return err
}

// reset makes a new root. The other nodes never learn of it, so all of them may still serve.
func (n *Node) reset(ctx context.Context) (api.KillResult, error) {
	if n.cfg.Size > 0 {
		return api.KillResult{}, errHasSecret
	}

	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	unknown, _ := n.unknownMembers(ctx, n.engine.Nodes())
	others := slices.DeleteFunc(n.roster(), func(p peer) bool { return p.ID == n.self() })
	if err := n.replaceRoot(append(others, unknown...)); err != nil {
		return api.KillResult{}, err
	}

	n.revoked()
	n.Publish()
	return n.removedHere(nil), n.members.Update()
}

// leftBehind lists members for a new root.
func leftBehind(members []peer) (list []pki.Removal) {
	for _, p := range members {
		list = append(list, pki.Removal{Node: p.ID, Name: p.Name})
	}
	return list
}
