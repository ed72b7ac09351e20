// SPDX-License-Identifier: Apache-2.0

package standing

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/quorum"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/session"
)

// A member sends its new record to all others. Nodes also compare their records before they compare their sessions:
// always with a node that has appeared, and otherwise now and then. At rest that costs one hash.

const compareRecordsEvery = 5 * time.Second

var askRecords = fanout.Question[recordsRequest, recordsReply]{Kind: fanout.KindRecords}

// recordsRequest asks about records. All parts are optional.
type recordsRequest struct {
	Give   []sealed    `json:"give,omitempty"`
	Digest []byte      `json:"digest,omitempty"` // of the asking node's index
	Want   []roster.ID `json:"want,omitempty"`
	Stamps []string    `json:"stamps,omitempty"` // return the index of these members
	Store  bool        `json:"store,omitempty"`  // answer when all records are on the disk
}

type recordsReply struct {
	Index   map[string]quorum.Stamp      `json:"index,omitempty"`   // of all members, if the digest differs
	Records []sealed                     `json:"records,omitempty"` // of the wanted ones, as many as fit
	Lapsed  map[string]quorum.LeaseTerms `json:"lapsed,omitempty"`  // see testify
	quorum.SyncStatus
}

func (k *Keeper) askRecords(ctx context.Context, id roster.ID, req recordsRequest) (recordsReply, error) {
	return askRecords.AskOne(ctx, k.cfg.Fanout, id, req)
}

func (k *Keeper) answerRecords(_ context.Context, _ roster.ID, req recordsRequest) (recordsReply, error) {
	if k.learnRecords(req.Give) {
		k.OffersChanged()
	}
	reply := recordsReply{SyncStatus: k.knowledge(),
		Index: map[string]quorum.Stamp{}, Lapsed: map[string]quorum.LeaseTerms{}}
	if req.Store && k.records.store() != nil { // storeRecords reports that
		reply.Witness = false
	}
	for _, id := range req.Stamps {
		facts := k.FactsOf(roster.ID(id))
		reply.Index[id] = facts.Stamp
		reply.Lapsed[id] = facts.Lapsed
	}
	if req.Digest != nil {
		if index, digest := k.index(); !bytes.Equal(digest, req.Digest) {
			reply.Index = index
		}
	}
	room := maxRecord
	for _, id := range req.Want {
		if r := k.records.get(id); r.id != "" && r.sealed.size() <= room {
			reply.Records = append(reply.Records, r.sealed)
			room -= r.sealed.size()
		}
	}
	return reply, nil
}

// index returns the stamps of all members, and a digest of them.
func (k *Keeper) index() (map[string]quorum.Stamp, []byte) {
	index := map[string]quorum.Stamp{}
	var lines []string
	for _, m := range k.members.All() {
		id := string(m.ID)
		index[id] = k.records.get(m.ID).stamp
		lines = append(lines, fmt.Sprint(id, index[id]))
	}
	return index, digestOf(lines)
}

// Comparing is replication.Host.Comparing.
func (k *Keeper) Comparing(ctx context.Context, node string, due bool) (done func(), err error) {
	id := roster.ID(node)
	now := k.cfg.Clock.Boot()
	if !due && k.catchUp.done.Load() && now.Sub(session.Instant(k.recordsCompared.Load())) < compareRecordsEvery {
		return func() {}, nil
	}
	k.recordsCompared.Store(int64(now))
	if err := k.compareRecords(ctx, id); err != nil {
		return nil, err
	}
	return k.announceReturn(ctx, id)
}

// compareRecords fetches the records and members that this node lacks, and gives the other node the record of this one.
func (k *Keeper) compareRecords(ctx context.Context, id roster.ID) error {
	index, digest := k.index()
	reply, err := k.askRecords(ctx, id, recordsRequest{Digest: digest})
	if err == nil && reply.Index != nil {
		index = reply.Index
		err = errors.Join(k.fetchRecords(ctx, id, index), k.fetchMembers(ctx, id))
	}
	if err != nil {
		return err
	}
	k.fetched.Store(true)
	if own := k.ownRecord(); own.stamp.After(index[string(k.self)]) {
		_, err = k.askRecords(ctx, id, recordsRequest{Give: []sealed{own.sealed}})
	}
	return err
}

// fetchRecords fetches the records that are later in the index of another node.
func (k *Keeper) fetchRecords(ctx context.Context, from roster.ID, index map[string]quorum.Stamp) error {
	for {
		var want []roster.ID
		for node, theirs := range index {
			id := roster.ID(node)
			if theirs.After(k.records.get(id).stamp) && !k.members.IsRemoved(id) {
				want = append(want, id)
			}
		}
		if len(want) == 0 {
			return nil
		}
		reply, err := k.askRecords(ctx, from, recordsRequest{Want: want})
		if err != nil {
			return err
		}
		if k.learnRecords(reply.Records) {
			k.OffersChanged()
		}
		hasArrived := func(id roster.ID) bool { return !index[string(id)].After(k.records.get(id).stamp) }
		if !slices.ContainsFunc(want, hasArrived) {
			return nil // the rest is invalid, or was removed there
		}
	}
}

// learnRecords keeps the records that are valid and new, and reports whether there were any.
func (k *Keeper) learnRecords(list []sealed) (news bool) {
	k.resetting.RLock()
	defer k.resetting.RUnlock()
	for _, s := range list {
		r, err := s.open(k.cfg.Identity)
		if err != nil {
			k.cfg.Counts.Part("pki").Inc("record_refused")
			continue
		}
		if k.members.IsRemoved(r.id) || !k.records.put(r) {
			continue
		}
		news = true
		if r.id == k.self {
			k.Publish()
		}
		k.members.Introduce(roster.Entry{ID: r.id, Name: r.Name, Addr: r.Addr, Stopped: r.Stopped})
	}
	return news
}

// Testimonies asks some members for their stamps and testimonies about the missing ones. It returns the answers by ID.
func (k *Keeper) Testimonies(ctx context.Context, witnesses []roster.Member, missing []string) map[string]quorum.Reply {
	ask := func(ctx context.Context, m roster.Member) (recordsReply, error) {
		return k.askRecords(ctx, m.ID, recordsRequest{Stamps: missing}) // also one that seems down: it has just answered
	}

	seen := map[string]quorum.Reply{}
	for r := range fanout.Each(ctx, witnesses, ask) {
		if r.Err == nil {
			seen[string(r.ID)] = quorum.Reply{Witness: r.Answer.Witness, Stamps: r.Answer.Index, Lapsed: r.Answer.Lapsed}
		}
	}
	return seen
}
