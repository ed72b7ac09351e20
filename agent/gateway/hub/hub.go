// SPDX-License-Identifier: Apache-2.0

// Package hub is the node's side of connectors: it admits them, remembers them, and holds their spare connections. It's
// unaware of sessions and services. Package dialout defines the protocol.
//
//	accept.go    a new connection from a connector
//	spares.go    idle connections, and the dials waiting for one
//	outbox.go    what a spare carries while it waits
//	probes.go    finds the spares whose connector is lost
//	dial.go      turns a spare into an upstream connection
//	callback.go  gets such a connection without using up a spare
//	logins.go    asks connectors about the processes of SSH logins
//	copies.go    refuses a second connector with the same key
//	roster.go    the connectors known to this node
//	origins.go   their versions and addresses
//	removals.go  the connectors that it refuses
//	sign.go      signs their certificates, on an authority node
//	replace.go   gives the name of an unreachable connector to a rebuilt host
//	operate.go   tokens and removals, for administrators
package hub

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/gateway/catalog"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
	"github.com/curfew-proxy/curfew/internal/util/throttle"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// Cluster is implemented by cluster.Node.
type Cluster interface {
	CheckAuthority() error
	SignConnector(ctx context.Context, request []byte) ([]byte, error)
	RemoveConnector(ctx context.Context, id, name string) (api.KillResult, error)
}

// Agent has the parts that need the Hub themselves.
type Agent interface {
	// PublishConnectors gets the roster after a change. Lost says that a connector was removed or forgotten. Calls do
	// not overlap.
	PublishConnectors(roster []catalog.Connector, lost bool)
	// Record adds a change to the audit trail. By is the operator, or empty.
	Record(by api.Caller, change string)
	// Conclude judges and records a removal.
	Conclude(kill.Request) api.KillResult
	// Borrow gets a connection from the newest process, after Retire: see Lend.
	Borrow(ctx context.Context, name, instance string) (Spare, error)
}

// Connect gives the hub its Agent. Call it before Load, and before the cluster can call the hub.
func (h *Hub) Connect(a Agent) { h.agent = a }

// Config configures a Hub. All fields are required.
type Config struct {
	Dir      string // for the roster
	Identity *pki.Identity
	Cluster  Cluster
	Catalog  *catalog.Source
	Settings *settings.Live
	Clock    session.Clock
	Log      *slog.Logger
}

// Hub is safe for concurrent use.
type Hub struct {
	readers Watcher // of the spares

	cfg      Config
	retryLog throttle.Log
	agent    Agent
	news     atomic.Int64  // counts the changes and removals of members, which connectors must hear of
	asking   chan struct{} // has an element for each request to an authority
	changed  chan struct{} // has room for one: the roster has changed
	spared   chan struct{} // has room for one: a spare has arrived
	retired  chan struct{} // closed by Retire

	publishing sync.Mutex // held for the whole of sweep

	mu           sync.Mutex
	hosts        map[string]*host         // by name
	spares       int                      // of all hosts
	dirty        bool                     // the roster is not published
	isLoaded     bool                     // Load has read it
	published    time.Time                // when it last was
	cluster      string                   // to which the hosts belong
	removals     map[string]pki.Removal   // the last one of each name
	removedNodes map[string]bool          // by ID
	joins        map[string]*rate.Limiter // by token
}

// New returns a Hub without connectors. Call Load before Run.
func New(c Config) *Hub {
	return &Hub{cfg: c, joins: map[string]*rate.Limiter{}, changed: make(chan struct{}, 1),
		spared: make(chan struct{}, 1), asking: make(chan struct{}, maxAsking),
		retired: make(chan struct{}), hosts: map[string]*host{}}
}

// sweepEvery also limits how often connectors can make this member store and publish its roster.
const sweepEvery = time.Second

// Run keeps the roster up to date, until ctx is done. Without connectors it sleeps.
func (h *Hub) Run(ctx context.Context) error {
	var probing sync.WaitGroup
	defer probing.Wait()
	probing.Go(func() { h.probe(ctx) })
	probing.Go(func() {
		if err := h.readers.Run(ctx); err != nil {
			h.cfg.Log.Warn("spare connections will use more memory", "error", err)
		}
	})

	defer h.sweep()
	before, told := h.cfg.Catalog.Get(), h.news.Load()
	for {
		now := h.cfg.Catalog.Get()
		h.follow(before, now)
		before = now
		if news := h.news.Load(); news != told {
			told = news
			redial(h.takeOutdated(news))
		}
		if h.sweep() == 0 {
			select {
			case <-ctx.Done():
				return nil
			case <-h.changed:
				continue
			}
		}
		if !wait.For(ctx, sweepEvery) {
			return nil
		}
	}
}

// follow notes the changes of the catalog that matter to connectors, or to their services.
func (h *Hub) follow(before, now *catalog.Catalog) {
	if !slices.Equal(now.Hubs(), before.Hubs()) {
		h.news.Add(1)
	}
	if !now.ShadowsLike(before) {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.dirty = h.dirty || len(h.hosts) > 0
	}
}

// Retire sends the connectors to the next process, once this one has no listeners. Dial then borrows from that process.
func (h *Hub) Retire() {
	h.mu.Lock()
	close(h.retired)
	var all []*spare
	for _, host := range h.hosts {
		all = append(all, h.takeAllLocked(host, func(*spare) bool { return true })...)
	}
	h.mu.Unlock()
	redial(all)
}

func (h *Hub) isRetired() bool {
	select {
	case <-h.retired:
		return true
	default:
		return false
	}
}
