// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/atomicfile"
	"github.com/curfew-proxy/curfew/agent/internal/quorum"
	"github.com/curfew-proxy/curfew/agent/replication"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/gossip"
)

const (
	// minLease is the time that a busy node may take to answer, as in package replication.
	minLease = 4 * time.Second
	// renewals is how often a grant is renewed within its length.
	renewals  = 5
	leaseTick = 500 * time.Millisecond
)

var errNoLease = errors.New("too few nodes of the cluster answer, and kills may have passed this one over")

// loadLease reads the terms. Only an upgrade keeps the grants.
func (n *Node) loadLease() error {
	list, err := readTerms(n.cfg.Dir)
	n.lease.bind(list)
	for id, at := range n.standing.Grants {
		at = at.Add(n.lease.paused())
		n.lease.granted(id, quorum.Grant{At: time.Duration(at), Terms: quorum.Terms{Length: -1}}) // with unknown terms
	}
	n.lease.setMembers(n.memberIDs())
	return err
}

func (n *Node) memberIDs() (ids []string) {
	for _, m := range n.members.Members() {
		ids = append(ids, m.Name)
	}
	return ids
}

// leaseOver reports whether the lease has run out, by some lengths of a grant. Operators can overrule it.
func (n *Node) leaseOver(lengths time.Duration) bool {
	return !n.lease.holds(lengths) && !n.cfg.StartAlone && n.Removal() == nil
}

// wantedTerms returns the zero terms if no order could pass this node over.
func (n *Node) wantedTerms() quorum.Terms {
	if n.cfg.OnlyStrict == nil || !n.cfg.OnlyStrict() {
		return quorum.Terms{}
	}
	members := n.promiseTo()
	stopped := slices.DeleteFunc(slices.Clone(members), func(id string) bool { return !n.records.get(id).Stopped })
	return quorum.NewTerms(n.self(), members, stopped, max(n.cfg.StrictAfter(), minLease)*renewals/(renewals-1))
}

// keepLease renews the grants and changes the terms, until ctx is done. It rests while there are no terms.
func (n *Node) keepLease(ctx context.Context) error {
	var working sync.WaitGroup
	defer working.Wait()
	var busy sync.Map // a slow node or disk delays nothing else
	once := func(task string, do func()) {
		if _, running := busy.LoadOrStore(task, true); !running {
			working.Go(func() {
				defer busy.Delete(task)
				do()
			})
		}
	}
	for {
		var tick <-chan time.Time
		wanted := n.wantedTerms()
		if _, bound := n.lease.offered(); bound || wanted.Members != nil {
			tick = time.After(leaseTick)
			n.lease.setMembers(n.memberIDs())
			once(leaseFile, func() { n.changeTerms(wanted) })
			for _, m := range n.members.Members() {
				once(m.Name, func() { n.renewGrant(ctx, m) })
			}
			if n.leaseOver(2) {
				n.cfg.Cut(ctx, func(string) bool { return true }, session.ReasonNoMajority)
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick:
		case <-n.leasing:
		}
	}
}

func (n *Node) changeTerms(wanted quorum.Terms) {
	list, ok := n.lease.next(wanted)
	if !ok {
		return
	}
	body, _ := json.Marshal(list) // strings and numbers: never fails
	if err := atomicfile.Write(filepath.Join(n.cfg.Dir, leaseFile), body); err != nil {
		n.cfg.Count("engine", "lease_unstored", 1) // the old terms stay
		return
	}
	n.lease.bind(list)
	wake(n.leasing)
}

// renewGrant asks a member for a grant, if one is due.
func (n *Node) renewGrant(ctx context.Context, m gossip.Member) {
	offered, _ := n.lease.offered()
	last := n.lease.grantOf(m.Name)
	next := quorum.Grant{At: n.lease.now(), Terms: offered}
	theirs := n.records.get(m.Name)
	switch {
	case m.Name == n.self() || !n.engine.Ready():
		return
	case theirs.Stopped || m.State == gossip.Alive && !metaOf(m).Records: // it has no terms of this node any more
		if n.lease.unbroken(m.Name) {
			n.lease.granted(m.Name, next)
		}
		return
	case !mayAnswer(replication.MemberState(m.State)):
		return
	case last.Terms.Equal(offered) && next.At-last.At < max(offered.Length, minLease)/renewals:
		return
	}
	asking, cancel := context.WithTimeout(ctx, minLease)
	defer cancel()
	body, _ := json.Marshal(renewal{Terms: offered, Own: n.records.get(n.self()).stamp, Yours: theirs.stamp,
		Boot: n.Origin().Boot, Sent: n.cfg.Clock.Boot()}) // strings and numbers: never fails
	if _, err := n.ask(asking, m.Name, askGrant, body); err != nil {
		return
	}
	if n.lease.unbroken(m.Name) || n.engine.Compare(ctx, m.Name) == nil {
		n.lease.granted(m.Name, next)
	}
}
