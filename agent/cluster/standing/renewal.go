// SPDX-License-Identifier: Apache-2.0

package standing

import (
	"context"
	"encoding/json"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/quorum"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	// minLease is the time that a busy node may take to answer, as in package replication.
	minLease = 4 * time.Second
	// renewals is how often a grant is renewed within its length.
	renewals  = 5
	leaseTick = 500 * time.Millisecond
)

// loadLease reads the terms. Only an upgrade keeps the grants.
func (k *Keeper) loadLease(grants map[string]session.Instant) error {
	list, err := readTerms(k.cfg.Dir)
	k.lease.bind(list)
	for id, at := range grants {
		at = at.Add(k.lease.paused())
		unknown := quorum.LeaseTerms{Length: -1}
		k.lease.granted(roster.ID(id), quorum.Grant{At: time.Duration(at), Terms: unknown})
	}
	k.updateLeaseMembers()
	return err
}

// updateLeaseMembers waits for a reset to finish. Halfway through, only silent members may be left, which would end the
// lease and close all connections.
func (k *Keeper) updateLeaseMembers() {
	k.resetting.RLock()
	defer k.resetting.RUnlock()
	k.lease.setMembers(k.memberIDs())
}

// Grants returns what Load needs in the process after an upgrade.
func (k *Keeper) Grants() map[string]session.Instant { return k.lease.times() }

// LeaseOver reports whether the lease has run out, by some lengths of a grant. Operators can overrule it.
func (k *Keeper) LeaseOver(lengths time.Duration) bool {
	return !k.lease.holds(lengths) && !k.cfg.StartAlone && k.members.OwnRemoval() == nil
}

// wantedTerms returns the zero terms if no order could pass this node over.
func (k *Keeper) wantedTerms() quorum.LeaseTerms {
	if !k.cfg.Partition.OnlyStrict() {
		return quorum.LeaseTerms{}
	}
	members := k.promiseTo()
	runs := func(node string) bool { return !k.records.get(roster.ID(node)).Stopped }
	stopped := slices.DeleteFunc(slices.Clone(members), runs)
	return quorum.NewLeaseTerms(string(k.self), members, stopped, max(k.cfg.Partition.StrictAfter(), minLease)*renewals/(renewals-1))
}

// keepLease renews the grants and changes the terms, until ctx is done. It rests while there are no terms.
func (k *Keeper) keepLease(ctx context.Context) {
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
		wanted := k.wantedTerms()
		if _, bound := k.lease.offered(); bound || wanted.Members != nil {
			tick = time.After(leaseTick)
			k.updateLeaseMembers()
			once(leaseFile, func() { k.changeTerms(wanted) })
			for _, m := range k.members.All() {
				once(string(m.ID), func() { k.renewGrant(ctx, m) })
			}
			if k.LeaseOver(2) {
				k.cfg.Agent.Cut(ctx, func(string) bool { return true }, session.ReasonNoMajority)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-tick:
		case <-k.leasing:
		}
	}
}

func (k *Keeper) changeTerms(wanted quorum.LeaseTerms) {
	list, ok := k.lease.next(wanted)
	if !ok {
		return
	}
	body, _ := json.Marshal(list) // strings and numbers: never fails
	if err := atomicfile.Write(filepath.Join(k.cfg.Dir, leaseFile), body); err != nil {
		k.cfg.Counts.Part("engine").Inc("lease_unstored") // the old terms stay
		return
	}
	k.lease.bind(list)
	wait.Wake(k.leasing)
}

// renewGrant asks a member for a grant, if one is due.
func (k *Keeper) renewGrant(ctx context.Context, m roster.Member) {
	offered, _ := k.lease.offered()
	last := k.lease.grantOf(m.ID)
	next := quorum.Grant{At: k.lease.now(), Terms: offered}
	theirs := k.records.get(m.ID)
	switch {
	case m.ID == k.self || !k.engine.Ready():
		return
	case theirs.Stopped: // it has no terms of this node any more
		if k.lease.unbroken(m.ID) {
			k.lease.granted(m.ID, next)
		}
		return
	case !m.MayAnswer():
		return
	case last.Terms.Equal(offered) && next.At-last.At < max(offered.Length, minLease)/renewals:
		return
	}

	request := renewal{Terms: offered, Own: k.records.get(k.self).stamp, Yours: theirs.stamp,
		Boot: k.cfg.Boot, Sent: k.cfg.Clock.Boot()}
	if _, err := askGrant.AskOne(ctx, k.cfg.Fanout, m.ID, request); err != nil {
		return
	}
	if k.lease.unbroken(m.ID) || k.engine.Compare(ctx, string(m.ID)) == nil {
		k.lease.granted(m.ID, next)
	}
}
