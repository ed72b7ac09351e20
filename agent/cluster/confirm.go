// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/replication"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/gossip/pki"
)

// An end is final when every member has stored it, or has promised to catch up: see package quorum.
//
// This node may not have heard of a new member yet. So it asks all members which members they know, after they have
// stored the end. A node that joins later learns of the end before it serves.

// maxUnknown limits the members that one node can report, because a compromised node can invent them.
const maxUnknown = 64

// Confirming returns a function that waits until all members have stored the ends and cutoffs that this node makes from
// now on. Its error names those that have not. It takes at most replication.KillTimeout, and returns nil for a nil Node.
// It is KilledNodes for programs that do not know which sessions they have ended.
func (n *Node) Confirming() (wait func(context.Context) error) {
	if n == nil {
		return func(context.Context) error { return nil }
	}
	since := n.cfg.Clock.Boot()
	return func(ctx context.Context) error {
		nodes := n.confirmKill(ctx, api.KillRequest{}, api.KillResult{}, since, nil, n.engine.Confirm)
		if names := api.UnsettledNodes(nodes); len(names) > 0 {
			return unconfirmedError(names)
		}
		return nil
	}
}

// unconfirmedError has the names of the members that have not confirmed an end.
type unconfirmedError []string

func (e unconfirmedError) Error() string { return "not confirmed by " + strings.Join(e, ", ") }

// Nodes returns the names.
func (e unconfirmedError) Nodes() []string { return e }

// confirmFunc returns the IDs of the members that have not stored what this node has ordered since an instant.
type confirmFunc func(ctx context.Context, since session.Instant) []string

// unconfirmed adds to a list the members that may not have stored the ends since an instant. Zero means that nothing has
// ended. It marks those that the order passes over.
func (n *Node) unconfirmed(ctx context.Context, since session.Instant, confirm confirmFunc, list []peer) []peer {
	nodes := n.engine.Nodes() // first, so that a node which appears meanwhile is unconfirmed or unknown
	if since != 0 {
		list = n.withNodes(list, confirm(ctx, since))
	}
	if slices.ContainsFunc(list, func(p peer) bool { return !n.view().WouldPass(n.factsOf(p.ID)) }) {
		return list
	}
	if len(list) > 0 {
		n.hearWitnesses(ctx, nodes, list)
	}
	unknown, silent := n.unknownMembers(ctx, nodes)
	return append(n.withNodes(list, silent), unknown...)
}

// lastLookTime is how long an order that has failed still waits for the members that do answer.
const lastLookTime = time.Second

// withoutCutoffs returns the members, besides the missing ones, that have not stored the cutoffs since an instant.
// A silent member has used up the time of ctx. One look would then blame a member that is only busy with another order.
func (n *Node) withoutCutoffs(ctx context.Context, since session.Instant, missing []peer) []string {
	ids := slices.DeleteFunc(n.engine.ConfirmCutoffs(ctx, since), func(id string) bool {
		return slices.ContainsFunc(missing, func(p peer) bool { return p.ID == id })
	})

	longer, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastLookTime)
	defer cancel()
	for len(ids) > 0 && longer.Err() == nil {
		look, stop := context.WithTimeout(longer, lastLookTime/50)
		still := n.engine.ConfirmCutoffs(look, since)
		<-look.Done()
		stop()

		ids = slices.DeleteFunc(ids, func(id string) bool { return !slices.Contains(still, id) })
	}
	return ids
}

// withNodes adds the nodes that a list does not have yet.
func (n *Node) withNodes(list []peer, ids []string) []peer {
	for _, id := range ids {
		if !slices.ContainsFunc(list, func(p peer) bool { return p.ID == id }) {
			list = append(list, peer{ID: id, Name: n.nameOf(id)})
		}
	}
	return list
}

// unknownMembers returns the members that other nodes know and that are not among nodes, and the IDs of the live
// members that did not answer.
func (n *Node) unknownMembers(ctx context.Context, nodes []replication.Node) (unknown []peer, silent []string) {
	known := map[string]bool{n.self(): true}
	for _, x := range nodes {
		known[x.Name] = true
	}
	digest, found := digestOf(slices.Sorted(maps.Keys(known))), map[string]peer{}
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, x := range nodes {
		if !mayAnswer(x.State) {
			continue
		}
		asking.Go(func() {
			theirs, err := n.membersAt(ctx, x.Name, digest)
			theirs = slices.DeleteFunc(theirs, func(p peer) bool { return known[p.ID] || !pki.IsID(p.ID) || n.IsRemoved(p.ID) })
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				silent = append(silent, x.Name)
			}
			for _, p := range theirs[:min(len(theirs), maxUnknown)] {
				found[p.ID] = peer{ID: p.ID, Name: fmt.Sprintf("%.64s", cmp.Or(p.Name, shorten(p.ID))), Stopped: p.Stopped}
			}
		})
	}
	asking.Wait()
	for _, id := range slices.Sorted(maps.Keys(found)) {
		unknown = append(unknown, found[id])
	}
	return unknown, silent
}

// membersAt returns the members that another node knows, or none if they have this digest.
func (n *Node) membersAt(ctx context.Context, id string, digest []byte) (list []peer, err error) {
	reply, err := n.ask(ctx, id, askMembers, digest)
	if isUnknownRequest(err) {
		return nil, nil // a node of an earlier release cannot say
	}
	if err != nil || len(reply) == 0 {
		return nil, err
	}
	err = json.Unmarshal(reply, &list)
	return list, err
}

// answerMembers answers askMembers.
func (n *Node) answerMembers(digest []byte) ([]byte, error) {
	list := n.roster()
	ids := make([]string, len(list))
	for i, p := range list {
		ids[i] = p.ID
	}
	if bytes.Equal(digest, digestOf(ids)) {
		return nil, nil
	}
	return json.Marshal(list)
}

func digestOf(sortedIDs []string) []byte {
	sum := sha256.Sum256([]byte(strings.Join(sortedIDs, " ")))
	return sum[:]
}
