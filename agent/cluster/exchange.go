// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/internal/quorum"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/gossip/mesh"
	"github.com/curfew-proxy/curfew/gossip/pki"
)

// A member sends its new record to all others. Nodes also compare their records before they compare their sessions:
// always with a node that has appeared, and otherwise now and then. At rest that costs one hash.

const (
	compareRecordsEvery = 5 * time.Second
	// maxHearsay limits the members without a record that this node takes from others, which could invent them.
	maxHearsay = 256
)

// recordsRequest is the body of askRecords. All parts are optional.
type recordsRequest struct {
	Give   []sealed `json:"give,omitempty"`
	Digest []byte   `json:"digest,omitempty"` // of the asking node's index
	Want   []string `json:"want,omitempty"`
	Stamps []string `json:"stamps,omitempty"` // return the index of these members
	Store  bool     `json:"store,omitempty"`  // answer when all records are on the disk
}

type recordsReply struct {
	Index   map[string]quorum.Stamp `json:"index,omitempty"`   // of all members, if the digest differs
	Records []sealed                `json:"records,omitempty"` // of the wanted ones, as many as fit
	Lapsed  map[string]quorum.Terms `json:"lapsed,omitempty"`  // see testify
	quorum.Knowledge
}

func (n *Node) askRecords(ctx context.Context, id string, req recordsRequest) (reply recordsReply, err error) {
	body, _ := json.Marshal(req) // bytes and strings: never fails
	if body, err = n.ask(ctx, id, askRecords, body); err == nil {
		err = json.Unmarshal(body, &reply)
	}
	return reply, err
}

// answerRecords answers askRecords.
func (n *Node) answerRecords(body []byte) ([]byte, error) {
	var req recordsRequest
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, fmt.Errorf("question about records: %w", err)
	}
	if n.learnRecords(req.Give) {
		n.offersChanged()
	}
	reply := recordsReply{Knowledge: n.knowledge(),
		Index: map[string]quorum.Stamp{}, Lapsed: map[string]quorum.Terms{}}
	if req.Store && n.records.store() != nil { // storeRecords reports that
		reply.Witness = false
	}
	for _, id := range req.Stamps {
		facts := n.factsOf(id)
		reply.Index[id] = facts.Stamp
		reply.Lapsed[id] = facts.Lapsed
	}
	if req.Digest != nil {
		if index, digest := n.index(); !bytes.Equal(digest, req.Digest) {
			reply.Index = index
		}
	}
	room := maxRecord
	for _, id := range req.Want {
		if r := n.records.get(id); r.id != "" && r.sealed.size() <= room {
			reply.Records = append(reply.Records, r.sealed)
			room -= r.sealed.size()
		}
	}
	return json.Marshal(reply)
}

// index returns the stamps of all members, and a digest of them.
func (n *Node) index() (map[string]quorum.Stamp, []byte) {
	index := map[string]quorum.Stamp{}
	var lines []string
	for _, m := range n.members.Members() {
		index[m.Name] = n.records.get(m.Name).stamp
		lines = append(lines, fmt.Sprint(m.Name, index[m.Name]))
	}
	return index, digestOf(lines)
}

// comparing is replication.Config.Comparing.
func (n *Node) comparing(ctx context.Context, id string, due bool) (done func(), err error) {
	now := n.cfg.Clock.Boot()
	if !due && n.catchUp.done.Load() && now.Sub(session.Instant(n.recordsCompared.Load())) < compareRecordsEvery {
		return func() {}, nil
	}
	n.recordsCompared.Store(int64(now))
	if err := n.compareRecords(ctx, id); err != nil {
		return nil, err
	}
	return n.announceReturn(ctx, id)
}

// compareRecords fetches the records and members that this node lacks, and gives the other node the record of this one.
func (n *Node) compareRecords(ctx context.Context, id string) error {
	index, digest := n.index()
	reply, err := n.askRecords(ctx, id, recordsRequest{Digest: digest})
	if isUnknownRequest(err) {
		return n.fetchMembers(ctx, id)
	}
	if err == nil && reply.Index != nil {
		index = reply.Index
		err = errors.Join(n.fetchRecords(ctx, id, index), n.fetchMembers(ctx, id))
	}
	if err != nil {
		return err
	}
	n.fetched.Store(true)
	if own := n.ownRecord(); own.stamp.After(index[n.self()]) {
		_, err = n.askRecords(ctx, id, recordsRequest{Give: []sealed{own.sealed}})
	}
	return err
}

// fetchRecords fetches the records that are later in the index of another node.
func (n *Node) fetchRecords(ctx context.Context, from string, index map[string]quorum.Stamp) error {
	for {
		var want []string
		for id, theirs := range index {
			if theirs.After(n.records.get(id).stamp) && !n.IsRemoved(id) {
				want = append(want, id)
			}
		}
		if len(want) == 0 {
			return nil
		}
		reply, err := n.askRecords(ctx, from, recordsRequest{Want: want})
		if err != nil {
			return err
		}
		if n.learnRecords(reply.Records) {
			n.offersChanged()
		}
		if !slices.ContainsFunc(want, func(id string) bool { return !index[id].After(n.records.get(id).stamp) }) {
			return nil // the rest is invalid, or was removed there
		}
	}
}

// learnRecords keeps the records that are valid and new, and reports whether there were any.
func (n *Node) learnRecords(list []sealed) (news bool) {
	n.resetting.RLock()
	defer n.resetting.RUnlock()
	for _, s := range list {
		r, err := s.open(n.cfg.Identity)
		if err != nil {
			n.cfg.Count("pki", "record_refused", 1)
			continue
		}
		if n.IsRemoved(r.id) || !n.records.put(r) {
			continue
		}
		news = true
		if r.id == n.self() {
			n.Publish()
		}
		n.introduce(peer{ID: r.id, Name: r.Name, Addr: r.Addr, Stopped: r.Stopped})
	}
	return news
}

// fetchMembers learns the members without a record from another node. They run an earlier release. Only a new or
// restored node does so, because a stolen one could invent them.
func (n *Node) fetchMembers(ctx context.Context, from string) error {
	if n.isWitness() {
		return nil
	}
	cluster, room := n.cfg.Identity.Cluster(), maxHearsay
	var known []string
	for _, m := range n.members.Members() {
		known = append(known, m.Name)
		if n.records.get(m.Name).id == "" {
			room--
		}
	}
	theirs, err := n.membersAt(ctx, from, digestOf(known))
	n.resetting.RLock()
	defer n.resetting.RUnlock()
	if err != nil || cluster != n.cfg.Identity.Cluster() {
		return err
	}
	for _, p := range theirs {
		if room > 0 && pki.IsID(p.ID) && isAddress(p.Addr) && !slices.Contains(known, p.ID) {
			n.introduce(p)
			room--
		}
	}
	n.engine.MembersChanged() // before this node is ready
	return nil
}

func (n *Node) introduce(p peer) {
	n.setName(p.ID, fmt.Sprintf("%.64s", p.Name))
	n.members.Introduce(mesh.Peer{Name: p.ID, Addr: p.Addr}, p.Stopped)
}
