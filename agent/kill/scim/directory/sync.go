// SPDX-License-Identifier: Apache-2.0

package directory

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/net/stall"
	"github.com/curfew-proxy/curfew/internal/util/throttle"
)

// A node sends each change to all reachable nodes before it answers the client. Behind that, it compares the digests of
// its buckets with those of a random node, and pulls the records that it lacks.

const (
	compareEvery   = 5 * time.Second
	compareTimeout = 20 * time.Second // the next comparison goes on with what is left
	expireEvery    = time.Hour
	maxPage        = 512 << 10 // bytes of records in a reply
	maxHashes      = 2000      // in a request; a full bucket has about 400 records
)

// request is a message to another node. It has one member. A node answers an unknown one with an empty reply.
type request struct {
	Put    *Record `json:"put,omitempty"`
	Get    *Key    `json:"get,omitempty"`
	Digest string  `json:"digest,omitempty"` // of this client
	Pull   *pull   `json:"pull,omitempty"`
}

// pull asks for the records of a bucket, in the order of their hashes.
type pull struct {
	Client string   `json:"client"`
	Bucket uint8    `json:"bucket"`
	From   uint64   `json:"from,omitempty"` // the lowest hash
	Except []uint64 `json:"except,omitempty"`
}

type reply struct {
	Records []Record `json:"records,omitempty"`
	Next    uint64   `json:"next,omitempty"` // pull.From for the rest; zero: there is none
	Digest  []uint64 `json:"digest,omitempty"`
}

// Put stores r as the newest version of its record, and returns the stored record. It sends that to the reachable
// nodes. Those that miss it get it by a comparison.
func (d *Directory) Put(ctx context.Context, r Record) (Record, error) {
	stored, err := d.save(r)
	if err != nil || stored.Version == r.Version {
		return stored, err
	}
	if _, err := AskReachable[reply](ctx, d.cfg.Fanout, request{Put: &stored}); err != nil {
		d.cfg.Log.Warn("a provisioned record will reach some nodes later", "provisioner", r.Client, "error", err)
	}
	return stored, nil
}

// Refresh fetches a record from all reachable nodes. After an error, Get may lack changes that were made elsewhere.
func (d *Directory) Refresh(ctx context.Context, k Key) error {
	replies, err := AskReachable[reply](ctx, d.cfg.Fanout, request{Get: &k})
	for _, r := range replies {
		if len(r.Records) == 1 && r.Records[0].Key == k {
			if addErr := d.add(r.Records); !errors.Is(addErr, ErrFull) {
				err = errors.Join(err, addErr)
			}
		}
	}
	return err
}

// CatchUp returns nil if this node has compared the records of a client with the other nodes since it started, and
// tries that otherwise. Before, it cannot say that a user does not exist.
func (d *Directory) CatchUp(ctx context.Context, client string) error {
	if err := d.cfg.Ready(); err != nil {
		return err
	}
	d.mu.RLock()
	done := d.caughtUp[client]
	d.mu.RUnlock()
	if done {
		return nil
	}
	nodes := d.cfg.Fanout.Members.Reachable()
	for _, node := range nodes {
		if err := d.compare(ctx, node, client); err != nil && !errors.Is(err, ErrFull) {
			return fmt.Errorf("fetch provisioned users: %w", err)
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.caughtUp[client] = len(nodes) > 0
	return nil
}

// Run compares records with other nodes and forgets expired ones, until ctx is done. It returns nil.
func (d *Directory) Run(ctx context.Context) error {
	var retryLog throttle.Log
	tick := time.NewTicker(compareEvery)
	defer tick.Stop()
	for round := 0; ; round++ {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		if round%int(expireEvery/compareEvery) == 0 {
			if err := d.expire(); err != nil {
				d.cfg.Log.Error("expired records of deleted users not removed", "error", err)
			}
		}
		nodes := d.cfg.Fanout.Members.Reachable()
		if len(nodes) == 0 {
			continue
		}
		for _, client := range d.cfg.Clients() {
			if err := d.compare(ctx, nodes[rand.N(len(nodes))], client); err != nil && ctx.Err() == nil {
				retryLog.Warn(d.cfg.Log, "provisioned users not compared with another node",
					"provisioner", client, "error", err)
			}
		}
	}
}

// compare fetches the records of a client that a node has and this one lacks.
func (d *Directory) compare(ctx context.Context, node roster.Member, client string) (refused error) {
	ctx, cancel := stall.WithTimeout(ctx, compareTimeout)
	defer cancel()
	theirs, err := d.ask(ctx, node, request{Digest: client})
	if err != nil {
		return err
	}
	ours := d.digest(client)
	for bucket, sum := range theirs.Digest[:min(len(theirs.Digest), buckets)] {
		if sum == 0 || sum == ours[bucket] {
			continue
		}
		p := &pull{Client: client, Bucket: uint8(bucket)}
		for _, e := range d.bucket(client, p.Bucket) {
			p.Except = append(p.Except, e.hash)
		}
		p.Except = p.Except[:min(len(p.Except), maxHashes)]
		for more := true; more; {
			page, err := d.ask(ctx, node, request{Pull: p})
			if err = errors.Join(err, ctx.Err()); err != nil {
				return err
			}
			if err := d.addOf(client, page.Records); err != nil {
				refused = err // the other records still count
			}
			more, p.From = page.Next > p.From, page.Next
		}
	}
	return refused
}

func (d *Directory) digest(client string) [buckets]uint64 {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return d.tableLocked(client).digest
}

// bucket returns the entries of a bucket, by their hashes.
func (d *Directory) bucket(client string, bucket uint8) []*entry {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return slices.SortedFunc(maps.Values(d.tableLocked(client).buckets[bucket]), func(a, b *entry) int {
		return cmp.Compare(a.hash, b.hash)
	})
}

// Answer answers a request of the Directory of another node.
func (d *Directory) Answer(encoded []byte) ([]byte, error) {
	var q request
	if err := json.Unmarshal(encoded, &q); err != nil {
		return nil, fmt.Errorf("request about provisioned users: %w", err)
	}
	var out reply
	switch {
	case q.Put != nil && slices.Contains(d.cfg.Clients(), q.Put.Client):
		if err := d.add([]Record{*q.Put}); err != nil {
			return nil, err
		}
	case q.Get != nil:
		if r, ok := d.Get(*q.Get); ok {
			out.Records = []Record{r}
		}
	case q.Digest != "":
		digest := d.digest(q.Digest)
		out.Digest = digest[:]
	case q.Pull != nil:
		out = d.page(q.Pull)
	}
	return encode(out), nil
}

func (d *Directory) page(p *pull) (out reply) {
	slices.Sort(p.Except)
	size := 0
	for _, e := range d.bucket(p.Client, p.Bucket) {
		if _, known := slices.BinarySearch(p.Except, e.hash); known || e.hash < p.From {
			continue
		}
		if size += e.size; size > maxPage {
			out.Next = e.hash
			break
		}
		out.Records = append(out.Records, e.Record)
	}
	return out
}
