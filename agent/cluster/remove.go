// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

// maxRemovalWait limits api.ClusterChange.Timeout.
const maxRemovalWait = time.Minute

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
		return "new root created; all other nodes must rejoin"
	}
	return req.Remove + " was removed"
}

func (n *Node) remove(ctx context.Context, text string, wait time.Duration) (api.KillResult, error) {
	id, err := n.find(text)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == api.CodeNotFound {
		return n.removeAgain(ctx, text, wait, err)
	}
	if err != nil {
		return api.KillResult{}, err
	}
	if n.members.IsRemoved(id) {
		return n.expel(ctx, wait, id)
	}

	stops := n.standing.RecordOf(id).StopsIfRemoved
	willReport := stops && n.cfg.Carrier == nil && slices.Contains(n.Reachable(), string(id)) // see sendStopReport

	// The note comes first, so that no crash leaves a removal without it. If its write fails, expel repeats that.
	if note, err := n.cfg.Identity.AddNote(pki.NoteMayServe, string(id), n.members.NameOf(id)); note == nil {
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
	var ids []roster.ID
	var generation dialout.Generation
	var wasNodeName bool
	for _, r := range n.cfg.Identity.RemovedSince(time.Time{}, math.MaxInt) {
		switch {
		case r.IsNote() || !isCalled(r.Node, r.Name, text):
		case n.describeRevocation(r) == "":
			ids = append(ids, roster.ID(r.Node))
			wasNodeName = wasNodeName || strings.EqualFold(r.Name, name)
		case r.Name == name:
			generation = max(generation, dialout.GenerationOf(r))
		}
	}

	takesConnectors := n.parts.TakesConnectors()
	mayBeConnector := generation > 0 || (wasNodeName && takesConnectors)
	if mayBeConnector && dialout.CheckName(name) == nil {
		id := dialout.RemovalID(name, generation.Next(n.cfg.Clock.Wall()))
		if err := n.revoke(id, name); err != nil {
			return api.KillResult{}, err
		}
		ids = append(ids, roster.ID(id))
	}

	if len(ids) == 0 {
		return api.KillResult{}, notFound
	}
	return n.expel(ctx, wait, ids...)
}

// expel makes all members refuse some nodes or connectors. For wait, see confirm.Confirmer.Send.
func (n *Node) expel(ctx context.Context, wait time.Duration, ids ...roster.ID) (api.KillResult, error) {
	var unstored error // each write has all earlier removals, so the last one counts
	for _, id := range ids {
		record, err := n.cfg.Identity.Remove(string(id), n.members.NameOf(id))
		if record == nil {
			return api.KillResult{}, err
		}
		unstored = err

		if r, _ := n.cfg.Identity.Removal(string(id)); n.describeRevocation(r) == "" {
			n.standing.Forget(id)
		}
	}
	n.parts.ApplyRemovals()

	res := n.removedHere(unstored)
	n.engine.MembersChanged()
	others := n.confirm.Removals(ctx, min(max(wait, 0), maxRemovalWait), n.removalsOf(ids...))
	res.Nodes = append(res.Nodes, others...)

	if len(api.UnsettledNodes(res.Nodes)) == 0 {
		for _, id := range ids {
			n.notePassed(ctx, id)
		}
	}
	return res, nil
}

// removalsOf returns the removals of some IDs, each after its notes.
func (n *Node) removalsOf(ids ...roster.ID) (list []pki.Removal) {
	for _, id := range ids {
		list = append(list, n.cfg.Identity.NotesOf(string(id))...)
		if r, ok := n.cfg.Identity.Removal(string(id)); ok {
			list = append(list, r)
		}
	}
	return list
}

func (n *Node) removedHere(unstored error) api.KillResult {
	res := api.KillResult{Verified: true, StatementsChecked: true, RemovedMayServe: n.RemovedMayServe()}
	if unstored != nil {
		res.Unstored = unstored.Error()
	}
	res.Nodes = []api.KilledNode{n.confirm.Here(res, 0)}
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

	unknown := n.confirm.UnknownMembers(ctx)
	others := roster.Entries(n.members.Others())
	if err := n.standing.Reset(leftBehind(append(others, unknown...))); err != nil {
		return api.KillResult{}, err
	}

	n.parts.ApplyRemovals()
	n.Publish()
	return n.removedHere(nil), n.gossip.Update()
}

// leftBehind lists members for a new root.
func leftBehind(members []roster.Entry) (list []pki.Removal) {
	for _, p := range members {
		list = append(list, pki.Removal{Node: string(p.ID), Name: p.Name})
	}
	return list
}
