// SPDX-License-Identifier: Apache-2.0

package hub

import (
	"fmt"
	"maps"
	"time"

	"golang.org/x/time/rate"

	"github.com/curfew-proxy/curfew/agent/gateway/catalog"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

// A token with Replace removes the connector that has a name, as an operator would. So the old host's key is refused for
// good, also by members of earlier releases.

const (
	// replaceAfter is how long a connector must be away. One that has just joined is away for a moment, too.
	replaceAfter = 2 * time.Second
	// removalShows is how long other members may still list a connector after its removal.
	removalShows = 5 * time.Second
	// maxReplacements keeps half of the cluster's removals for its operators.
	maxReplacements = 9000
)

// laterError is a refusal that a repeated join may overcome.
type laterError struct{ error }

// makeRoom returns nil if no other holder has a name. It removes one that is away, and lets the connector try again,
// because the other members publish that a moment later.
func (h *Hub) makeRoom(c dialout.Claims, join *rate.Limiter) error {
	others := h.otherHolders(c)
	if len(others) == 0 {
		return nil
	}

	now := h.cfg.Clock.Wall()
	for _, other := range others {
		switch {
		case !maps.Equal(other.Labels, c.Labels):
			return catalog.NameTaken(c.Name)
		case other.AwaySince.IsZero() || now.Sub(other.AwaySince) < replaceAfter:
			return laterError{fmt.Errorf("the name %s belongs to a host that is still connected", c.Name)}
		}
	}

	if err := h.checkNamesOf(c); err != nil {
		return err
	}

	removing := laterError{fmt.Errorf("the previous connector %s is being removed", c.Name)}
	if last := time.Unix(int64(c.Generation), 0); now.Sub(last).Abs() < removalShows { // see dialout.Generation.Next
		return removing
	}
	if len(h.cfg.Identity.RemovedSince(time.Time{}, maxReplacements)) == maxReplacements {
		return fmt.Errorf("tokens can't replace connectors after %d removals in 180 days, and %w",
			maxReplacements, catalog.NameTaken(c.Name))
	}

	join.Reserve()
	o := kill.Request{Connector: c.Name}
	o.End.Message = fmt.Sprintf("connector %s was removed: it's unreachable, and token %s gave its name to another host",
		c.Name, c.Token)
	if _, err := h.remove(o, dialout.RemovalID(c.Name, c.Generation.Next(now)), c.Name); err != nil {
		return laterError{err}
	}
	return removing
}

// otherHolders returns what the members know of other hosts with a name.
func (h *Hub) otherHolders(c dialout.Claims) []catalog.Connector {
	list := h.cfg.Catalog.Get().OtherHolders(c.Name, c.Holder)

	h.mu.Lock()
	defer h.mu.Unlock()

	if known := h.hosts[c.Name]; known != nil && known.Holder != c.Holder {
		list = append(list, catalog.Connector{Labels: known.Labels, AwaySince: known.AwaySince})
	}
	return list
}

// checkNamesOf returns an error if a token could not give a name, even after the removal of its holder.
func (h *Hub) checkNamesOf(c dialout.Claims) error {
	h.mu.Lock()
	defer h.mu.Unlock()

	names := h.namesOfLocked(c.Token)
	if known := h.hosts[c.Name]; known != nil && known.Token == c.Token {
		names--
	}
	if names >= c.MaxNames {
		return tooManyNames(c)
	}
	return nil
}
