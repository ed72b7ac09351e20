// SPDX-License-Identifier: Apache-2.0

package hub

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/gateway/catalog"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	rosterFile  = "connectors.json"
	maxNames    = 5000
	forgetAfter = 24 * time.Hour
)

// How long a connector without a spare is expected, before it counts as away.
const (
	afterLoss  = 2 * time.Second
	afterUse   = 10 * time.Second
	afterStart = 15 * time.Second // and the time over which connectors spread their return
)

// entry is what a member stores about the connectors with one name.
type entry struct {
	dialout.Claims
	AwaySince   time.Time      `json:"away_since,omitzero"`
	OtherTokens []string       `json:"other_tokens,omitempty"` // of stand-ins
	Origin      dialout.Origin `json:"origin,omitzero"`
	Tracks      bool           `json:"tracks,omitempty"` // its host tracks processes
}

// stored is the content of rosterFile.
type stored struct {
	Cluster    string  `json:"cluster"`
	Connectors []entry `json:"connectors"`
}

// host stands for the connectors with one name. Hub.mu guards it.
type host struct {
	entry
	spares   []*spare  // the oldest first
	waiting  []*waiter // in the order in which they are served
	expected time.Time // until then, dials wait for a spare

	firstExpiry time.Time // no spare expires earlier, so sweep need not look at them

	callbacks []*callback // that dials wait for
	copy      refusedCopy // the last one
}

// Load reads the roster, and publishes it. A damaged file is no error, because connectors return by themselves.
func (h *Hub) Load() {
	var file stored
	body, err := os.ReadFile(filepath.Join(h.cfg.Dir, rosterFile))
	if err == nil {
		err = json.Unmarshal(body, &file)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		h.cfg.Log.Error("the list of connectors was lost: it will be rebuilt as they connect", "error", err)
	}
	expected := time.Now().Add(afterStart + time.Duration(len(file.Connectors))*dialout.SpreadEach)
	h.mu.Lock()
	h.cluster, h.dirty = file.Cluster, len(file.Connectors) > 0
	h.isLoaded = true
	for _, e := range file.Connectors {
		h.hosts[e.Name] = &host{entry: e}
		if e.AwaySince.IsZero() {
			h.hosts[e.Name].expected = expected
		}
	}
	h.mu.Unlock()
	h.ApplyRemovals()
}

// enter adds a connector to the roster, unless its name is taken or a limit is reached.
func (h *Hub) enter(c dialout.Claims) error {
	conflict := h.cfg.Catalog.Get().CheckConnector(c.Name, c.Holder)
	h.mu.Lock()
	defer h.mu.Unlock()
	switch known := h.hosts[c.Name]; {
	case h.removalsOfLocked(c) != nil:
		return errRemoved
	case known != nil && known.Holder != c.Holder:
		return catalog.NameTaken(c.Name)
	case known != nil:
		known.Generation = min(known.Generation, c.Generation) // so that a removal misses no stand-in
		if c.Token != known.Token && !slices.Contains(known.OtherTokens, c.Token) {
			known.OtherTokens = append(known.OtherTokens, c.Token)
			h.changedLocked()
		}
		return nil
	case conflict != nil:
		return conflict
	case len(h.hosts) >= maxNames:
		return fmt.Errorf("the node has reached its limit of %d connectors", maxNames)
	case h.namesOfLocked(c.Token) >= c.MaxNames:
		return tooManyNames(c)
	}
	h.hosts[c.Name] = &host{Claims: c, AwaySince: h.cfg.Clock.Wall()}
	h.changedLocked()
	return nil
}

func tooManyNames(c dialout.Claims) error {
	return fmt.Errorf("the token has reached its name limit of %d; create another one", c.MaxNames)
}

func (h *Hub) namesOfLocked(token string) (n int) {
	for _, host := range h.hosts {
		if host.Token == token {
			n++
		}
	}
	return n
}

func (h *Hub) changedLocked() {
	h.dirty = true
	wait.Wake(h.changed)
}

// Labels returns those of a connector that this member knows. The caller must not modify them.
func (h *Hub) Labels(name string) (labels map[string]string, known bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if host := h.hosts[name]; host != nil {
		return host.Labels, true
	}
	return nil, false
}

// sweep notes which connectors are away or gone, publishes any change, and returns the number of those that are left.
func (h *Hub) sweep() int {
	h.publishing.Lock()
	defer h.publishing.Unlock()
	cluster, now := h.cfg.Identity.Cluster(), h.cfg.Clock.Wall()
	var invalid []*spare
	h.mu.Lock()
	before := len(h.hosts)
	for name, host := range h.hosts {
		away := !host.AwaySince.IsZero()
		gone := cluster != h.cluster || h.isRemovedLocked(host.entry) || away && now.Sub(host.AwaySince) > forgetAfter
		if gone || now.After(host.firstExpiry) {
			invalid = append(invalid, h.takeAllLocked(host, func(s *spare) bool { return gone || now.After(s.expires) })...)
			host.noteFirstExpiry()
		}
		if gone {
			delete(h.hosts, name)
			h.dirty = true
		} else if !away && len(host.spares) == 0 && time.Now().After(host.expected) {
			host.AwaySince, h.dirty = now, true
		}
		if host.updateTracks() {
			h.dirty = true
		}
	}
	h.updateOriginsLocked()
	file, dirty, left := stored{Cluster: cluster}, h.dirty, len(h.hosts)
	h.cluster, h.dirty = cluster, false
	if dirty {
		for _, host := range h.hosts {
			file.Connectors = append(file.Connectors, host.entry)
		}
	}
	h.mu.Unlock()
	closeAll(invalid)
	if dirty {
		h.publish(file, left < before)
	}
	return left
}

// noteFirstExpiry needs Hub.mu.
func (h *host) noteFirstExpiry() {
	for i, s := range h.spares {
		if i == 0 || s.expires.Before(h.firstExpiry) {
			h.firstExpiry = s.expires
		}
	}
}

func (h *Hub) publish(file stored, lost bool) {
	slices.SortFunc(file.Connectors, func(a, b entry) int { return cmp.Compare(a.Name, b.Name) })
	roster := make([]catalog.Connector, len(file.Connectors))
	for i, e := range file.Connectors {
		roster[i] = catalog.Connector{Name: e.Name, Labels: e.Labels, Token: e.Token, Holder: e.Holder,
			AwaySince: e.AwaySince.Truncate(time.Second), Origin: e.Origin, Tracks: e.Tracks}
	}
	h.agent.PublishConnectors(roster, lost)
	body, _ := json.Marshal(file) // strings and numbers: never fails
	if err := atomicfile.Write(filepath.Join(h.cfg.Dir, rosterFile), body); err != nil {
		h.retryLog.Error(h.cfg.Log, "couldn't save the list of connectors", "error", err)
	}
}
