// SPDX-License-Identifier: Apache-2.0

// Package standing tracks whether a node is allowed to serve and whether termination requests can skip it. It creates,
// stores, and distributes the nodes' signed records, promises, and leases, and it catches up after a start. The rules
// are in package quorum. This package doesn't carry out any requests.
//
//	record.go    what a node says about itself; records.go stores it, and publish.go and exchange.go distribute it
//	hearsay.go   nodes without a record
//	promise.go   a stopped node's promise; catchup.go handles its return
//	behind.go    a node that just joined or was restored
//	lease.go     a strict node's lease; renewal.go and witness.go implement the two sides
//	lastknown.go the last known state of removed nodes
package standing

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/quorum"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
	"github.com/curfew-proxy/curfew/internal/util/counter"
	"github.com/curfew-proxy/curfew/internal/util/throttle"
)

// Agent has the methods of cluster.Parts that a Keeper uses.
type Agent interface {
	Cut(ctx context.Context, match func(service string) bool, reason session.Reason)
	Leftovers() []byte
	Offer() []byte
	OffersChanged()
}

// Partition has the methods of cluster.Partition that a Keeper uses.
type Partition interface {
	StrictAfter() time.Duration
	StrictKeys() []string
	DefaultKeys() []string
	OnlyStrict() bool
}

// Config is what a Keeper needs. Most fields are described in cluster.Config.
type Config struct {
	Dir          string
	StartAlone   bool
	ServeRemoved bool
	Size         int

	Fanout   *fanout.Fanout
	Identity *pki.Identity
	Clock    session.Clock
	Boot     uint64               // names the current boot of the host
	Paused   func() time.Duration // how long the clock has stood still
	Log      *slog.Logger
	Counts   *counter.Set

	Table     *session.Table
	Agent     Agent
	Partition Partition
}

// Engine has the sessions. *replication.Engine implements it.
type Engine interface {
	Ready() bool
	Compare(ctx context.Context, node string) error
	MembersChanged()
	Forget(node string)
}

// Keeper keeps the standing of this node, and knows that of the others. It is safe for concurrent use. Call Load, then
// Connect, and then Run.
type Keeper struct {
	cfg      Config
	members  *roster.Roster
	self     roster.ID
	addr     string // set by Load
	engine   Engine // set by Connect
	retryLog throttle.Log

	records         *records
	recordsCompared atomic.Int64  // the session.Instant of the last comparison
	fetched         atomic.Bool   // another node has said which record of this one it has
	publishing      chan struct{} // has room for one: the record of this node may have changed
	resetting       sync.RWMutex  // held by Reset, so that nothing acts on a part of the old members
	stopping        atomic.Bool   // AnnounceStop was called

	signing   sync.Mutex // held while the record of this node is made
	leftovers []byte     // for that record, from the stop on

	catchUp   catchUp
	lastKnown lastKnown

	lease   *lease
	leasing chan struct{} // has room for one: the members or the configuration have changed
	witness witness
}

// New returns a Keeper, and registers its handlers.
func New(c Config) *Keeper {
	self := c.Fanout.Members.Self().ID
	k := &Keeper{
		cfg: c, members: c.Fanout.Members, self: self,
		records: newRecords(c.Dir), publishing: make(chan struct{}, 1), leasing: make(chan struct{}, 1),
		catchUp:   catchUp{compared: map[string]quorum.SyncStatus{}},
		lastKnown: lastKnown{byID: map[roster.ID]LastKnownState{}},
		witness:   witness{last: map[roster.ID]renewal{}},
		lease: &lease{clock: c.Clock, paused: c.Paused,
			state: quorum.Lease{Self: string(self), Grants: map[string]quorum.Grant{}}},
	}

	askRecords.Handle(c.Fanout, k.answerRecords)
	askMembers.Handle(c.Fanout, k.answerMembers)
	askGrant.Handle(c.Fanout, k.answerGrant)
	return k
}

// Load reads the records and the lease, and adds their members to the roster. Addr is the address of this node for
// others. Grants is the result of Grants before an upgrade, or nil.
func (k *Keeper) Load(addr netip.AddrPort, grants map[string]session.Instant) error {
	k.addr = addr.String()
	return errors.Join(k.loadRecords(), k.loadLease(grants))
}

// Connect sets the engine, which can be made only after Load.
func (k *Keeper) Connect(e Engine) { k.engine = e }

// Run publishes and stores records, and keeps the lease, until ctx is done. It returns nil.
func (k *Keeper) Run(ctx context.Context) error {
	var running sync.WaitGroup
	running.Go(func() { k.publish(ctx) })
	running.Go(func() { k.storeRecords(ctx) })
	running.Go(func() { k.keepLease(ctx) })
	running.Wait()
	return nil
}

// RecordOf returns the latest record of a member, or the zero Record.
func (k *Keeper) RecordOf(id roster.ID) Record { return k.records.get(id) }

// IsStopping reports whether AnnounceStop was called.
func (k *Keeper) IsStopping() bool { return k.stopping.Load() }

func (k *Keeper) memberIDs() []string { return roster.IDs(k.members.All()) }

// Forget takes a removed node off the roster, and keeps only its last known state.
func (k *Keeper) Forget(id roster.ID) {
	k.lastKnown.keepRecord(k.records.get(id))
	k.records.drop(id)
	k.members.Forget(id)
	k.engine.Forget(string(id))
	k.ForgetLease(id)
}

// Reset makes this node the only member of a cluster with a new root. The members in leftBehind may still serve.
func (k *Keeper) Reset(leftBehind []pki.Removal) error {
	k.resetting.Lock()
	defer k.resetting.Unlock()

	if err := k.cfg.Identity.NewRootWithout(leftBehind); err != nil {
		return err
	}
	for _, m := range k.members.Others() {
		k.Forget(m.ID)
	}

	k.signing.Lock()
	defer k.signing.Unlock()
	k.records.drop(k.self) // it has a certificate of the old root
	return nil
}
