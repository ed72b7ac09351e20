// SPDX-License-Identifier: Apache-2.0

package gossip

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/gossip/mesh"
	"github.com/curfew-proxy/curfew/internal/util/throttle"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// Settings of memberlist. See docs/internals/measurements.md for measurements.
const (
	gossipInterval   = 100 * time.Millisecond
	gossipNodes      = 3
	retransmitMult   = 4 // sends of a broadcast: this times the logarithm of the number of members
	pushPullInterval = 10 * time.Second
	streamTimeout    = time.Second
	probeInterval    = time.Second
	probeTimeout     = 500 * time.Millisecond
	deadGossip       = 10 * time.Minute // how long dead members still get gossip
	reclaimTime      = 5 * time.Second  // until a dead member may come back at another address
	handoffDepth     = 8192
)

// Cluster knows the members of the cluster, and sends messages to them. It is safe for concurrent use.
type Cluster struct {
	cfg      Config
	seeds    []seed
	list     *memberlist.Memberlist
	wire     *transport
	cast     *broadcasts
	rest     *rest
	started  time.Time
	retryLog throttle.Log

	meta      atomic.Pointer[[]byte] // the last result of Config.Meta
	leaving   atomic.Bool
	changed   chan struct{} // has room for one: members have changed
	announced chan struct{} // has room for one: there are candidates

	mu         sync.Mutex       // held while memberlist holds locks, so do not call memberlist under it
	known      map[string]known // present and former members, without this node
	candidates map[string]candidate
}

// New returns a Cluster with this node as the only member. Run finds the others. The caller must call Close.
func New(cfg Config) (*Cluster, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	c := &Cluster{cfg: cfg, started: time.Now(), changed: make(chan struct{}, 1), announced: make(chan struct{}, 1),
		known: map[string]known{}, candidates: map[string]candidate{}}
	for _, text := range cfg.Seeds {
		s, err := parseSeed(text)
		if err != nil {
			return nil, fmt.Errorf("gossip: %w", err)
		}
		c.seeds = append(c.seeds, s)
	}
	if err := c.readMeta(); err != nil {
		return nil, err
	}
	c.rest = newRest()
	c.wire = newTransport(c)
	c.cast = newBroadcasts(c)
	for state, list := range map[State][]mesh.Peer{Dead: cfg.Remembered, Left: cfg.Stopped} {
		for _, p := range list {
			if p.Name != cfg.Name && !cfg.Removed(p.Name) {
				c.known[p.Name] = known{addr: p.Addr, state: state, since: c.started}
			}
		}
	}
	var err error
	if c.list, err = memberlist.Create(c.settings()); err != nil {
		return nil, fmt.Errorf("gossip: %w", err)
	}
	c.rest.stir()
	return c, nil
}

// readMeta updates the metadata of this node. It returns an error if the new metadata is too long.
func (c *Cluster) readMeta() error {
	meta := slices.Clone(c.cfg.Meta())
	if len(meta) > MaxMeta {
		return fmt.Errorf("gossip: metadata of %d bytes: at most %d fit", len(meta), MaxMeta)
	}
	c.meta.Store(&meta)
	return nil
}

func (c *Cluster) settings() *memberlist.Config {
	s := memberlist.DefaultLANConfig()
	s.Name = c.cfg.Name
	s.Transport = c.wire
	s.AdvertiseAddr, s.AdvertisePort = c.cfg.Advertise.Addr().String(), int(c.cfg.Advertise.Port())
	s.BindAddr, s.BindPort = s.AdvertiseAddr, s.AdvertisePort // only for memberlist's warnings: the carrier has the socket
	s.GossipInterval, s.GossipNodes, s.RetransmitMult = gossipInterval, gossipNodes, retransmitMult
	s.PushPullInterval, s.TCPTimeout = pushPullInterval, streamTimeout
	s.ProbeInterval, s.ProbeTimeout = probeInterval, probeTimeout
	s.GossipToTheDeadTime, s.DeadNodeReclaimTime = deadGossip, reclaimTime
	s.UDPBufferSize, s.HandoffQueueDepth = packetSize, handoffDepth
	s.EnableCompression = false // costs more than it saves at this size
	s.Delegate, s.Events, s.Alive = delegate{c}, events{c}, admission{c}
	s.Logger = log.New(&logWriter{log: c.cfg.Log}, "", 0)
	return s
}

// logWriter gets the log of memberlist. Everything but errors has level debug, because Config.Changed reports changes.
type logWriter struct {
	log      *slog.Logger
	retryLog throttle.Log
}

func (w *logWriter) Write(line []byte) (int, error) {
	message := strings.TrimSpace(string(line))
	if bytes.HasPrefix(line, []byte("[ERR]")) {
		// Memberlist reports each packet that it fails to send.
		w.retryLog.Warn(w.log, "memberlist", "message", message)
	} else {
		w.log.Debug("memberlist", "message", message)
	}
	return len(line), nil
}

// Run receives messages, and looks for missing members, until ctx is done.
func (c *Cluster) Run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	for _, part := range []func(context.Context){c.receive, c.accept, c.cast.work, c.rejoin, c.joinSeeds, c.admit, c.reportChanges} {
		group.Go(func() error { part(ctx); return nil })
	}
	return group.Wait()
}

// receive distributes packets by their kind.
func (c *Cluster) receive(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case p, ok := <-c.cfg.Carrier.Packets():
			switch {
			case !ok:
				return
			case p.Kind == mesh.KindMembership:
				c.wire.packet(p)
			case p.Kind == mesh.KindApplication:
				c.cfg.Handler.Receive(p.From.Name, p.Data)
			}
		}
	}
}

// reportSpacing is the shortest time between two reports. A node that joins a large cluster sees many changes.
const reportSpacing = 20 * time.Millisecond

// reportChanges calls Config.Changed and Config.Remember without locks. A slow disk in Remember does not delay Changed.
func (c *Cluster) reportChanges(ctx context.Context) {
	unstored := make(chan struct{}, 1)
	var storing sync.WaitGroup
	storing.Go(func() { c.rememberChanges(unstored) })
	defer storing.Wait()
	defer close(unstored)
	var links <-chan struct{}
	if watcher, ok := c.cfg.Carrier.(LinkWatcher); ok {
		links = watcher.LinksChanged()
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-links: // no news for memberlist, so gossip goes on resting
			c.cfg.Changed()
		case <-c.changed:
			c.rest.stir()
			wait.Wake(unstored)
			c.cfg.Changed()
		}
		wait.For(ctx, reportSpacing)
	}
}

// rememberChanges calls Config.Remember if the members have changed, until unstored is closed.
func (c *Cluster) rememberChanges(unstored <-chan struct{}) {
	last, lastLeft := c.cfg.Remembered, c.cfg.Stopped
	for range unstored {
		list := c.peers(func(k known) bool { return k.state != Left })
		left := c.peers(func(k known) bool { return k.state == Left })
		if !slices.Equal(list, last) || !slices.Equal(left, lastLeft) {
			last, lastLeft = list, left
			c.cfg.Remember(slices.Clone(list))
		}
	}
}

// Update calls Config.Meta and sends the result to the other members.
func (c *Cluster) Update() error {
	if err := c.readMeta(); err != nil {
		return err
	}
	c.rest.stir()
	if err := c.list.UpdateNode(streamTimeout); err != nil {
		return fmt.Errorf("gossip: %w", err)
	}
	return nil
}

// Each member gets several goodbyes, because some are lost.
const (
	goodbyes     = 8
	goodbyePause = 20 * time.Millisecond
)

// Leave tells the other members that this node leaves. It takes at most timeout. Run must be running.
func (c *Cluster) Leave(timeout time.Duration) error {
	until := time.Now().Add(timeout)
	c.leaving.Store(true)
	others := c.peers(func(k known) bool { return k.state == Alive })
	for i := 0; i < goodbyes && len(others) > 0 && time.Until(until) > goodbyePause; i++ {
		for _, p := range others {
			c.wire.send(p, nil)
		}
		time.Sleep(goodbyePause)
	}
	c.rest.stir()
	if err := c.list.Leave(max(time.Until(until), time.Millisecond)); err != nil { // zero would mean no timeout
		return fmt.Errorf("leave the cluster: %w", err)
	}
	return nil
}

// Close stops memberlist. Its last goroutines end within ten seconds. The caller must close the carrier.
func (c *Cluster) Close() error {
	if err := c.list.Shutdown(); err != nil {
		return fmt.Errorf("gossip: %w", err)
	}
	return nil
}

// ErrNoMember means that no member has the name.
var ErrNoMember = errors.New("no such node")

// Send sends a packet to a member. It does not block. The packet may get lost.
func (c *Cluster) Send(to string, data []byte) error {
	peer, err := c.peer(to)
	if err != nil {
		return err
	}
	return c.cfg.Carrier.Send(peer, mesh.KindApplication, data)
}
