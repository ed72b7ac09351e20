// SPDX-License-Identifier: Apache-2.0

package hub

import (
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/internal/trust/pki"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

// ApplyRemovals drops the connectors that were removed, or belong to an earlier root. It returns after Agent.PublishConnectors.
func (h *Hub) ApplyRemovals() {
	h.publishing.Lock()
	last, ofNodes, cluster := map[string]pki.Removal{}, map[string]bool{}, h.cfg.Identity.Cluster()
	for _, r := range h.cfg.Identity.RemovedSince(time.Time{}, math.MaxInt) {
		if g := dialout.GenerationOf(r); g > dialout.GenerationOf(last[r.Name]) {
			last[r.Name] = r
		} else if g == 0 && !dialout.IsTokenID(cluster, r.Node) {
			ofNodes[r.Node] = true
		}
	}
	h.mu.Lock()
	if !maps.Equal(ofNodes, h.removedNodes) {
		h.news.Add(1)
	}
	h.removals, h.removedNodes = last, ofNodes
	h.mu.Unlock()
	h.publishing.Unlock()
	h.sweep()
}

// generationOf returns the present generation of a name.
func (h *Hub) generationOf(name string) dialout.Generation {
	h.mu.Lock()
	defer h.mu.Unlock()
	return dialout.GenerationOf(h.removals[name])
}

// removalsOf returns those that refuse a connector.
func (h *Hub) removalsOf(c dialout.Claims) []pki.Removal {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.removalsOfLocked(c)
}

func (h *Hub) removalsOfLocked(c dialout.Claims) (list []pki.Removal) {
	for _, name := range []string{c.Name, dialout.AllOf(c.Token)} {
		if r, ok := h.removals[name]; ok && c.RemovedBy(r) {
			list = append(list, r)
		}
	}
	return list
}

// isRemovedLocked reports whether any connector of an entry is removed. Its stand-ins then connect anew.
func (h *Hub) isRemovedLocked(e entry) bool {
	return h.removalsOfLocked(e.Claims) != nil || slices.ContainsFunc(e.OtherTokens, func(token string) bool {
		return h.removalsOfLocked(dialout.Claims{Token: token}) != nil
	})
}

var errRemoved = errors.New("the connector was removed from the cluster")
