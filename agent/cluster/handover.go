// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/escrow"
	"github.com/curfew-proxy/curfew/agent/cluster/replication"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/gossip"
	"github.com/curfew-proxy/curfew/gossip/mesh"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
)

// In an upgrade the node stays a member: the old process does not leave, and the new one joins at once. Other nodes
// repeat their kills until the new one acknowledges them.

const (
	// quietTimeout limits the wait for a moment without kills and requests under way.
	quietTimeout = time.Second
	// rejoinTimeout limits the wait of requests for the nodes that the old process has reached.
	rejoinTimeout = time.Second
	handoverPoll  = 2 * time.Millisecond
)

// Deposit is a secret that this node holds for a member that has stopped. It must never reach a disk.
type Deposit struct {
	Owner  string        `json:"owner"` // the member's ID
	Ticket string        `json:"ticket"`
	Secret [32]byte      `json:"secret"`
	Left   time.Duration `json:"left"` // until it is forgotten
}

// Standing is what the process after an upgrade cannot learn from the disk.
type Standing struct {
	Ready       bool
	Reached     []string      // the IDs of the nodes that are not known to be down
	NoMajority  time.Duration // since a majority last answered; zero: one does
	DuplicateBy string
	Grants      map[string]session.Instant // of the lease, by ID
	Deposits    []Deposit
}

// Advertised returns the address of this node for others.
func (n *Node) Advertised() netip.AddrPort { return n.advertised }

// Withdraw waits briefly until this node owes no answer, and then ignores all messages. The caller must end Run and call
// Close at once.
func (n *Node) Withdraw() (s Standing) {
	quiet := func() bool { return n.serving.Load() == 0 && n.engine.Quiet() }
	for until := time.Now().Add(quietTimeout); time.Now().Before(until); time.Sleep(handoverPoll) {
		if quiet() {
			n.withdrawn.Store(true)
			time.Sleep(handoverPoll) // for a message that is just arriving
			if quiet() {
				break
			}
			n.withdrawn.Store(false)
		}
	}
	n.withdrawn.Store(true)
	s.Ready = n.engine.Ready()
	s.Grants = n.standing.Grants()
	for _, d := range n.escrow.Held() {
		s.Deposits = append(s.Deposits, Deposit(d))
	}
	for _, x := range n.engine.Nodes() {
		if x.State == replication.Alive || x.State == replication.Suspect {
			s.Reached = append(s.Reached, x.Name)
		}
	}
	if since, lost := n.strict.lost(); lost {
		s.NoMajority = time.Since(since)
	}
	if by := n.duplicateBy.Load(); by != nil {
		s.DuplicateBy = *by
	}
	return s
}

// Resume is Join for the process after an upgrade. It looks up no name. Call AwaitMembers beside Run.
func (n *Node) Resume(advertised netip.AddrPort, s Standing) error {
	for _, d := range s.Deposits {
		n.escrow.Hold(escrow.Deposit(d))
	}
	clear(s.Deposits) // no copy may outlive their return

	n.advertised, n.inherited, n.rejoined = advertised, s, make(chan struct{})
	if s.DuplicateBy != "" {
		meshObserver{n}.Duplicate(s.DuplicateBy)
	}
	return n.open()
}

// AwaitMembers returns when the nodes that the old process has reached are members again, or after a moment. Until then
// a kill would not wait for them. A nil Node returns at once.
func (n *Node) AwaitMembers(ctx context.Context) {
	if n == nil || n.rejoined == nil {
		return
	}
	defer close(n.rejoined)
	missing := slices.Clone(n.inherited.Reached)
	for until := time.Now().Add(rejoinTimeout); ctx.Err() == nil && time.Now().Before(until); time.Sleep(handoverPoll) {
		if missing = slices.DeleteFunc(missing, n.engine.Knows); len(missing) == 0 {
			return
		}
	}
}

// errWithdrawn is the answer to a request between Withdraw and Close. Other nodes know its text, which must stay.
var errWithdrawn = errors.New(phrase.Upgrading)

// A request is repeated after each pause, for some time.
const (
	upgradePause    = 20 * time.Millisecond
	upgradePatience = 3 * time.Second
)

// patientNetwork repeats the requests that a member refused or cut off because of its upgrade.
type patientNetwork struct {
	*gossip.Cluster
	members *roster.Roster
}

func (n patientNetwork) Request(ctx context.Context, to string, data []byte) ([]byte, error) {
	alive := func() bool { return slices.Contains(roster.IDs(n.members.Reachable()), to) } // also if its link is down
	return repeatDuringUpgrade(ctx, alive, func() ([]byte, error) { return n.Cluster.Request(ctx, to, data) })
}

// repeatDuringUpgrade calls request again if it fails with a sign of an upgrade. The patience counts from that failure,
// because slow requests are the most likely to be cut off.
func repeatDuringUpgrade(ctx context.Context, alive func() bool, request func() ([]byte, error)) ([]byte, error) {
	var until time.Time // zero during the first attempt
	for ; ; time.Sleep(upgradePause) {
		reply, err := request()
		upgrading := err != nil && (!until.IsZero() || mesh.Interrupted(err)) // the next attempts can fail in any way
		if refusal, ok := errors.AsType[*gossip.RefusedError](err); ok {
			upgrading = refusal.Text == errWithdrawn.Error()
		}
		if until.IsZero() {
			until = time.Now().Add(upgradePatience)
		}
		if !upgrading || ctx.Err() != nil || time.Now().After(until) || !alive() {
			return reply, err
		}
	}
}
