// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/counter"
)

// Network sends messages between members, and guarantees the name of the sender. It is safe for concurrent use.
type Network interface {
	// Send sends a packet of at most 63 KiB, which may get lost. It never blocks.
	Send(to string, data []byte) error
	// Request sends up to 1.1 MiB, and returns the reply of Engine.Serve at the other node.
	Request(ctx context.Context, to string, data []byte) ([]byte, error)
	// Broadcast sends a message of at most 1,000 bytes to all members by gossip. A later message with the same key replaces
	// one that still waits to be sent.
	Broadcast(key string, data []byte) error
}

// Membership knows the nodes of the cluster.
type Membership interface {
	Members() []Member // including this node
}

// Member is a node of the cluster.
type Member struct {
	Name  string
	State MemberState
}

// MemberState is the state of a node according to Membership.
type MemberState string

// States of nodes.
const (
	Alive   MemberState = "alive"
	Suspect MemberState = "suspect" // did not answer lately
	Dead    MemberState = "dead"
	Left    MemberState = "left"
	Absent  MemberState = "absent" // a member before this node started, but not seen since
)

func (s MemberState) reachable() bool { return s == Alive || s == Suspect }

// EndedSession is a session that has ended.
type EndedSession struct {
	ID     session.ID
	Number uint64 // identifies the session in the kernel; 0 if it had no connections on this node
}

// Outcome is the result of ending sessions: what happened to their connections.
type Outcome struct {
	Destroyed int
	Gone      int  // connections that had ended before
	Left      int  // connections that still exist
	Verified  bool // the kernel has no sockets of the sessions any more

	Statements session.Statements // that were running on the connections
}

// Host is the node that an Engine works for. The engine calls its methods without locks. They must not block, unless
// their comments allow it.
type Host interface {
	// IsFormer reports whether a node was removed from the cluster. It must say so before Engine.Forget is called, and
	// must not call the engine.
	IsFormer(node string) bool

	// Outcome waits until the connections of sessions have been destroyed that another node has ended.
	Outcome(context.Context, []EndedSession) (Outcome, error)
	// Resolve returns the sessions that match a request of another node. It may block. It is called once for each 65,536
	// sessions.
	Resolve(ctx context.Context, request []byte) ([]session.ID, error)
	// Answer answers a call of Engine.Ask at another node. It may block.
	Answer(ctx context.Context, from string, request []byte) ([]byte, error)
	// Documents returns all documents for the other nodes, each with at most 60 KiB.
	Documents() []Document
	// TakeDocument gets those of other nodes, also known and forged ones. It may block.
	TakeDocument(from string, d Document) error

	// Comparing is called before each comparison with a node, which fails with its error. It may block. Due is false for
	// the regular comparisons with random nodes. The engine calls done if the comparison was complete.
	Comparing(ctx context.Context, node string, due bool) (done func(), err error)
	// HasCaughtUp is a further condition for Engine.Ready. It is asked after comparisons and removals.
	HasCaughtUp() bool

	// SkewChanged is called when the wall clocks of this node and another differ by more than a second, and when that is over.
	SkewChanged(Skew)
	// MajorityChanged is called when a majority stops answering, and when it answers again.
	MajorityChanged(Majority)
	// BecameReady is called once.
	BecameReady()
}

// Config configures an Engine. Only Peers, Alone and Counts are optional.
type Config struct {
	Clock      session.Clock
	Timebase   *Timebase // knows this node's Origin
	Table      *session.Table
	Network    Network
	Membership Membership
	Host       Host

	// Peers are the names of the other members when this node last ran. Alone means that the engine is ready at once, without
	// comparing its sessions with another node.
	Peers []string
	Alone bool

	Counts *counter.Set
	Log    *slog.Logger
}

func (c *Config) validate() error {
	switch {
	case c.Clock == nil, c.Timebase == nil, c.Table == nil, c.Network == nil, c.Membership == nil, c.Host == nil:
		return errors.New("replication: Clock, Timebase, Table, Network, Membership and Host are required")
	case !validNode(c.Timebase.Self().Node):
		return errors.New("replication: the timebase's node needs a name of 1 to 64 bytes")
	}
	return nil
}

// Names of counters. Steady growth of refused or lost messages means a fault.
const (
	CountSent         = "packets_sent"
	CountReceived     = "packets_received"
	CountMalformed    = "messages_malformed"  // refused: a bug, or an attack by a member
	CountUnknown      = "messages_unknown"    // ignored: from a later version
	CountUnknownItems = "items_unknown"       // ignored: from a later version
	CountRetransmits  = "items_retransmitted" // not acknowledged in time
	CountOverflow     = "outbox_overflows"    // too many items for a node: a comparison replaces them
	CountInboxFull    = "items_not_taken"     // the sender must send them again
	CountNoClock      = "items_without_clock" // the sender must send them again
	CountMergeErrors  = "merge_errors"        // the disk failed
	CountTooLong      = "records_too_long"    // not sent to other nodes
	CountRounds       = "sync_rounds"         // completed comparisons with another node
	CountRoundErrors  = "sync_errors"         // failed comparisons
	CountIncomplete   = "sync_incomplete"     // comparisons after which items were missing
	CountBusy         = "sync_busy"           // comparisons that the other node refused, because it served a third one
	CountPulled       = "sync_records_pulled" // sessions that this node had missed
	CountPushed       = "sync_records_pushed" // sessions that another node had missed
	CountFinds        = "finds"               // unknown keys for which other nodes were asked
	CountFound        = "finds_found"         // of these, known at another node
	CountFindsLimited = "finds_limited"       // unknown keys for which no node was asked, because there were too many
	CountKillsSilent  = "kills_with_silent"   // kills to which a node did not answer
)

// Timing. Nodes may have different values.
const (
	resendFirst = 5 * time.Millisecond // or one and a half round trips
	resendLast  = 200 * time.Millisecond

	batchActivity = 50 * time.Millisecond

	syncEvery      = time.Second // or twice that
	syncSpacing    = 50 * time.Millisecond
	digestTimeout  = 3 * time.Second  // for the first request of a comparison
	requestTimeout = 10 * time.Second // both count only time without progress: see package stall

	// KillTimeout is how long Kill and Resolve wait for other nodes by default.
	KillTimeout = 5 * time.Second
)
