// SPDX-License-Identifier: Apache-2.0

// Package cluster makes this node a member of a cluster. It wires gossip (membership), gossip/mesh (links), gossip/pki (certificates)
// and agent/replication (sessions). It imports no other part of the agent: what it needs from them is in Config.
//
//	node.go       Node: its parts, and how it joins, runs and leaves
//	authority.go  tokens, and changes of the membership
//	waiting.go    a new node without a token; secret.go has nodes that need none
//	removal.go    removals that arrive, also of this node; remove.go makes them
//	former.go     removed nodes that may still serve; lastword.go has what they have last said
//	connectors.go certificates and removals of connectors
//	member.go     names and metadata of members
//	record.go     what a member says about itself; records.go stores that, publish.go and exchange.go spread it
//	view.go       the list of nodes for operators
//	kill.go       kills on all nodes
//	confirm.go    whether all members have stored an end
//	promise.go    the promise of a stopped member (package quorum has the rules); catchup.go has its return
//	lease.go      the lease of a strict member; renewal.go and witness.go have the two sides
//	unstored.go   members whose disk has failed
//	copy.go       nodes that were copied from another one
//	forward.go    sign-ins that began at another node
//	strict.go     services that need a majority
//	handover.go   staying a member in an upgrade; replaced.go does so after a crash of the proxy process
//	escrow.go     how the key of the tokens outlives a reboot; deposits.go has the side of the other members
//	ask.go        requests from node to node
package cluster

import (
	"cmp"
	"context"
	"errors"
	"hash/fnv"
	"log/slog"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/internal/quorum"
	"github.com/curfew-proxy/curfew/agent/replication"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/gossip"
	"github.com/curfew-proxy/curfew/gossip/mesh"
	"github.com/curfew-proxy/curfew/gossip/pki"
	"github.com/curfew-proxy/curfew/internal/servicename"
)

const (
	idleGrace    = time.Second // the largest delay of reports about activity at other nodes
	leaveTimeout = 2 * time.Second
)

// Config is what a Node needs. All fields are required but Seeds, StartAlone, ServeRemoved, SCIM, Offer,
// OffersChanged and Carrier. Functions are called from many goroutines, and not before Run.
type Config struct {
	Name, Version string
	Dir           string // for the file with the other members; only this node may use it
	Listen        netip.AddrPort
	Advertise     string   // the address of Listen for other nodes, as host:port
	Seeds         []string // see gossip.Config
	StartAlone    bool     // after a restart, serve before comparing sessions with another node
	ServeRemoved  bool     // go on serving after this node was removed from the cluster
	Replacement   bool     // the agent has run a proxy process before this one, which has crashed or hung
	Size          int      // the number of nodes with Enrolment.Secret; 0: there is no secret

	Identity *pki.Identity
	Timebase *replication.Timebase
	Table    *session.Table
	Clock    session.Clock
	Log      *slog.Logger
	Count    func(part, event string, n int)
	Event    func(api.Event)
	// Changed records and publishes a change of the members. By is the operator who made it here, or empty.
	Changed func(by api.Caller, change string)

	// Match returns the live sessions of this node that a kill matches.
	Match func(api.KillRequest) ([]session.ID, error)
	// Reconsider asks providers and policy again about sessions, and returns those that began at this node.
	Reconsider func(context.Context, session.Match) ([]session.ID, error)
	// Outcome is replication.Config.Outcome.
	Outcome func(context.Context, []replication.EndedSession) (replication.Outcome, error)
	// Cut ends the live connections to services for which match returns true.
	Cut func(ctx context.Context, match func(service string) bool, reason session.Reason)

	// Audit answers a query of another node for audit records.
	Audit func(ctx context.Context, query []byte) ([]byte, error)
	// AppKey returns the public key with which this node signs tokens for web applications.
	AppKey func() ([]byte, error)
	// Connections answers AskConnections of another node.
	Connections func(query []byte) ([]byte, error)
	// Leftovers returns what orders must still report after this node has stopped or was removed. The results of
	// several nodes can be concatenated. It may be nil.
	Leftovers func() []byte
	// Order answers AskAboutOrder of another node. It may be nil.
	Order func(ctx context.Context, question []byte) ([]byte, error)
	// Topics answers AskTopic of another node. It must not change after Join.
	Topics map[Topic]Answerer
	// SCIM answers AskSCIM of another node.
	SCIM func(request []byte) ([]byte, error)
	// SignConnector answers Node.SignConnector at an authority. Optional.
	SignConnector func(request []byte) ([]byte, error)
	// Revoked applies removals and a new root to the connectors, before this node confirms them. Optional.
	Revoked func()
	// IsConnector reports whether a connector has a name, so that no member may join under it. Optional.
	IsConnector func(name string) bool
	// TakesConnectors reports whether any member has services for connectors. Optional.
	TakesConnectors func() bool

	// Offer returns what this node publishes to all members: at most MaxOffer bytes. See Node.Publish.
	Offer func() []byte
	// OffersChanged is called when the result of Node.Offers may have changed. It must not block.
	OffersChanged func()

	StrictAfter func() time.Duration
	// StrictServices returns plain names. Each also covers that service at connectors.
	StrictServices func() []string
	// StrictKeys, if set, takes its place. NAME covers only the node's own service there, and NAME.* that of connectors.
	StrictKeys func() []string

	// OnlyStrict reports whether all services are strict, so that this node can take a lease. Optional.
	OnlyStrict func() bool
	// Tokens has the key that other members keep during a reboot. Optional.
	Tokens TokenKeys
	// Carrier connects the nodes. Nil: QUIC on Listen.
	Carrier Carrier

	// NodeTagOf returns the tag of the node where the sign-in of a request began: see Node.NodeTag.
	NodeTagOf func(*http.Request) string
	// Unreachable answers a request whose sign-in began at a node that does not answer.
	Unreachable http.HandlerFunc
	Deputies    Deputies
}

// Carrier sends packets and streams between nodes. mesh.Mesh implements it.
type Carrier interface {
	gossip.Carrier
	Run(context.Context) error
	Close() error
}

// Node is this node as a member of its cluster. All methods are safe for concurrent use. Some methods also work for a nil Node, which
// means that this node belongs to no cluster.
type Node struct {
	cfg    Config
	strict *strict

	duplicateBy atomic.Pointer[string] // the member that has refused this node as a duplicate, or nil
	refusing    chan struct{}          // has room for one: duplicateBy has changed

	records         *records
	recordsCompared atomic.Int64  // the session.Instant of the last comparison
	publishing      chan struct{} // has room for one: the record of this node may have changed
	signing         sync.Mutex    // held while that record is made
	leftovers       []byte        // for that record, from the stop on; guarded by signing
	resetting       sync.RWMutex  // keeps the members of the old cluster out of the new one
	stopping        atomic.Bool   // Leave was called

	waiting atomic.Bool // to join

	fetched atomic.Bool // another node has said which record of this one it has
	catchUp catchUp

	hasServed bool // before its proxy process was replaced; set by Join

	lastWords lastWords

	escrow   escrow
	deposits deposits

	lease   *lease
	leasing chan struct{} // has room for one: the members or the configuration have changed
	witness witness
	// For upgrades.
	standing  Standing      // of the old process
	rejoined  chan struct{} // closed when AwaitMembers has returned; nil without an old process
	withdrawn atomic.Bool
	serving   atomic.Int32 // requests of other nodes

	// Set by Join.
	carrier    Carrier
	members    *gossip.Cluster
	engine     *replication.Engine
	advertised netip.AddrPort

	opened atomic.Bool // the fields above are set

	namesMu sync.Mutex
	names   map[string]string // of nodes, by ID

	states map[string]gossip.State      // of members; only for membersChanged
	signIn atomic.Pointer[http.Handler] // serves sign-ins here; nil until Forward is called
}

// NewTimebase returns the timebase of the node with this ID. bootID names the current boot of the host.
func NewTimebase(id, bootID string, clock session.Clock) *replication.Timebase {
	h := fnv.New64a()
	_, _ = h.Write([]byte(bootID)) // a hash takes everything
	return replication.NewTimebase(session.Origin{Node: id, Boot: max(h.Sum64(), 1)}, clock)
}

// New returns a Node. Call Join to use the network.
func New(cfg Config) *Node {
	n := &Node{cfg: cfg, names: map[string]string{}, refusing: make(chan struct{}, 1),
		records: newRecords(cfg.Dir), publishing: make(chan struct{}, 1),
		catchUp: catchUp{compared: map[string]quorum.Knowledge{}}}
	n.lastWords.byID = map[string]lastWord{}
	n.deposits.changed = make(chan struct{}, 1)
	n.lease = &lease{clock: cfg.Clock, state: quorum.Lease{Self: n.self(), Grants: map[string]quorum.Grant{}}}
	n.lease.paused = func() time.Duration { return cfg.Timebase.Pauses().Own().Total() }
	n.leasing, n.witness.last = make(chan struct{}, 1), map[string]renewal{}
	n.strict = newStrict(strictConfig{
		after: cfg.StrictAfter, services: cfg.strictKeys, changed: n.suspended,
		cut: func(ctx context.Context, services []string, reason session.Reason) {
			cfg.Cut(ctx, func(s string) bool { return slices.Contains(services, servicename.Key(s)) }, reason)
		},
	})
	cfg.Table.SetIdleGrace(idleGrace)
	return n
}

// Join opens the network and creates the parts of the node. Call Run after it.
func (n *Node) Join(ctx context.Context) error {
	advertise, err := resolveAdvertised(ctx, n.cfg.Advertise)
	if err != nil {
		return err
	}
	n.advertised = advertise[0]
	return n.open()
}

func (n *Node) open() (err error) {
	if err := n.readWaiting(); err != nil {
		return err
	}
	if n.carrier = n.cfg.Carrier; n.carrier == nil {
		if n.carrier, err = n.newMesh(); err != nil {
			return err
		}
	}
	remembered, stopped, err := n.remembered()
	if err != nil {
		return err
	}
	n.members, err = gossip.New(gossip.Config{
		Name: n.self(), Advertise: n.advertised, Carrier: n.carrier, Handler: handler{n}, Seeds: n.cfg.Seeds,
		Meta: n.meta, Changed: n.membersChanged,
		Remembered: remembered, Stopped: stopped, Remember: n.remember, Removed: n.IsRemoved, Log: n.cfg.Log,
		Count: n.count("gossip"),
	})
	if err != nil {
		return err
	}
	if err := errors.Join(n.loadRecords(), n.loadLease()); err != nil {
		return err
	}
	var others []string
	for _, p := range remembered {
		if !n.IsRemoved(p.Name) {
			others = append(others, p.Name)
		}
	}
	n.engine, err = replication.New(replication.Config{
		Clock: n.cfg.Clock, Timebase: n.cfg.Timebase, Table: n.cfg.Table,
		Network: patientNetwork{n.members}, Membership: membership{n.members},
		Peers: others, Removed: n.IsRemoved,
		Alone:   n.startsAlone(len(others)) || n.Removal() != nil && n.cfg.ServeRemoved || n.standing.Ready,
		Outcome: n.cfg.Outcome, Resolve: n.resolve, Answer: n.answer, Documents: n.documents, Document: n.document,
		OnSkew: n.skewed, OnMajority: n.majority, OnReady: n.becameReady, Comparing: n.comparing, CaughtUp: n.hasCaughtUp,
		Count: func(name string, by int) { n.cfg.Count("engine", name, by) }, Log: n.cfg.Log,
	})
	if err == nil {
		n.engine.MembersChanged() // a kill may come before Run, and must name the stopped members
		n.loadStanding()
		if n.engine.Ready() {
			n.startStrictTimer(n.timeWithoutMajority())
		}
		n.opened.Store(true)
	}
	return err
}

func (n *Node) newMesh() (Carrier, error) {
	m, err := mesh.New(mesh.Config{
		Name: n.self(), Listen: n.cfg.Listen, Trust: n.cfg.Identity, ResetKey: n.cfg.Identity.ResetKey(), Join: n.admit,
		Refused: n.refused, Duplicate: n.noteDuplicate, Log: n.cfg.Log, Count: n.count("mesh"),
	})
	if err != nil {
		return nil, err // not a nil *Mesh
	}
	return m, nil
}

// self is the ID of this node.
func (n *Node) self() string { return n.cfg.Timebase.Self().Node }

// handler passes messages to the engine. It drops those of removed nodes, whose links may not have ended yet.
type handler struct{ n *Node }

func (h handler) Receive(from string, data []byte) {
	if !h.n.IsRemoved(from) && !h.n.withdrawn.Load() {
		h.n.engine.Receive(from, data)
	}
}
func (h handler) Gossiped(data []byte) bool {
	return !h.n.withdrawn.Load() && h.n.engine.Gossiped(data)
}
func (h handler) Serve(from string, request []byte) ([]byte, error) {
	if h.n.IsRemoved(from) {
		return nil, errors.New("this node was removed")
	}
	h.n.serving.Add(1)
	defer h.n.serving.Add(-1)
	if h.n.withdrawn.Load() {
		return nil, errWithdrawn
	}
	return h.n.engine.Serve(from, request)
}

// membership translates members for package replication.
type membership struct{ *gossip.Cluster }

func (m membership) Members() []replication.Member {
	var list []replication.Member
	for _, x := range m.Cluster.Members() {
		list = append(list, replication.Member{Name: x.Name, State: replication.MemberState(x.State)})
	}
	return list
}

// Run serves until ctx is done.
func (n *Node) Run(ctx context.Context) error {
	n.offersChanged() // the stored ones
	group, ctx := errgroup.WithContext(ctx)
	for _, part := range []func(context.Context) error{n.carrier.Run, n.members.Run, n.engine.Run, n.strict.Run,
		n.watchRemoval, n.tidy, n.publish, n.storeRecords, n.keepLease, n.replaceNamesakes,
		n.returnDeposits, n.expireEnvelopes, n.reportStops, n.keepStanding} {
		group.Go(func() error { return part(ctx) })
	}
	return group.Wait()
}

// Leave tells the other nodes that this node stops. Call it after the last connection; the node admits no more.
func (n *Node) Leave() {
	n.cfg.Table.PublishActivity()

	var depositing sync.WaitGroup // side by side, because a silent member holds up both
	depositing.Go(n.depositSecrets)
	n.announceStop()
	depositing.Wait()

	if err := n.members.Leave(leaveTimeout); err != nil {
		n.cfg.Log.Warn("other nodes may not know that this node stops", "error", err)
	}
}

// Close closes everything that Join has opened.
func (n *Node) Close() error {
	var errs []error
	if n.members != nil {
		errs = append(errs, n.members.Close())
	}
	if n.carrier != nil {
		errs = append(errs, n.carrier.Close())
	}
	return errors.Join(errs...)
}

// count returns a function that counts the events of a part.
func (n *Node) count(part string) func(string) {
	return func(event string) { n.cfg.Count(part, event, 1) }
}

// Origin returns the clock of this node.
func (n *Node) Origin() session.Origin { return n.cfg.Timebase.Self() }

// Mine reports whether a session began at this node. It is always true for a nil Node. Sessions of the first
// release have the name of their node in place of its ID.
func (n *Node) Mine(s *session.Session) bool {
	return n == nil || s.Origin.Node == n.self() || s.Origin.Node == n.cfg.Name || n.cfg.Identity.Was(s.Origin.Node)
}

// Changed is session.TableConfig.OnChange. Changes before Join reach the other nodes when all sessions are compared.
func (n *Node) Changed(r session.Record) {
	if n != nil && n.engine != nil {
		n.engine.Changed(r)
	}
}

// Validated is session.TableConfig.OnValidate.
func (n *Node) Validated(r session.Record) {
	if n != nil && n.engine != nil {
		n.engine.Validated(r)
	}
}

// Ended is part of session.TableConfig.OnEnd.
func (n *Node) Ended(e session.Ending) {
	if n != nil && n.engine != nil {
		n.engine.Ended(e)
	}
}

// Raise revokes sessions on all nodes. A cutoff without an origin gets that of this node.
func (n *Node) Raise(w session.Cutoff) ([]session.Ending, error) {
	w.Origin = cmp.Or(w.Origin, n.Origin())
	return n.engine.Raise(w)
}
