// SPDX-License-Identifier: Apache-2.0

package standing

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"iter"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
)

// Nodes also tell each other which members they know. Unlike a record, that is not signed by the member itself.

// maxHearsay limits the members without a record that this node takes from others, which could invent them.
const maxHearsay = 256

// askMembers has the digest of the IDs that the asking node knows. The answer is empty if the other node knows the
// same, and otherwise a JSON list of roster.Entry.
var askMembers = fanout.Raw{Kind: fanout.KindMembers}

// MembersAt asks some members which members they know. An answer is empty if they know exactly those with the sorted
// IDs.
func (k *Keeper) MembersAt(ctx context.Context, members []roster.Member,
	known []string) iter.Seq[fanout.Reply[[]roster.Entry]] {
	digest := digestOf(known)
	return fanout.Each(ctx, members, func(ctx context.Context, m roster.Member) ([]roster.Entry, error) {
		return k.membersAt(ctx, m.ID, digest)
	})
}

func (k *Keeper) membersAt(ctx context.Context, id roster.ID, digest []byte) (list []roster.Entry, err error) {
	reply, err := askMembers.AskOne(ctx, k.cfg.Fanout, id, digest)
	if err != nil || len(reply) == 0 {
		return nil, err
	}

	err = json.Unmarshal(reply, &list)
	return list, err
}

func (k *Keeper) answerMembers(_ context.Context, _ roster.ID, digest []byte) ([]byte, error) {
	all := k.members.All()
	if bytes.Equal(digest, digestOf(roster.IDs(all))) {
		return nil, nil
	}
	return json.Marshal(roster.Entries(all))
}

func digestOf(sortedIDs []string) []byte {
	sum := sha256.Sum256([]byte(strings.Join(sortedIDs, " ")))
	return sum[:]
}

// fetchMembers learns the members without a record from another node. They run an earlier release. Only a new or
// restored node does so, because a stolen one could invent them.
func (k *Keeper) fetchMembers(ctx context.Context, from roster.ID) error {
	if k.isWitness() {
		return nil
	}

	cluster := k.cfg.Identity.Cluster()
	room := maxHearsay
	var known []string
	for _, m := range k.members.All() {
		known = append(known, string(m.ID))
		if k.records.get(m.ID).id == "" {
			room--
		}
	}
	theirs, err := k.membersAt(ctx, from, digestOf(known))
	k.resetting.RLock()
	defer k.resetting.RUnlock()
	if err != nil || cluster != k.cfg.Identity.Cluster() {
		return err
	}
	for _, p := range theirs {
		if room > 0 && pki.IsID(string(p.ID)) && isAddress(p.Addr) && !slices.Contains(known, string(p.ID)) {
			k.members.Introduce(p)
			room--
		}
	}
	k.engine.MembersChanged() // before this node is ready
	return nil
}
