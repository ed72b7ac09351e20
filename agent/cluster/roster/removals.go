// SPDX-License-Identifier: Apache-2.0

package roster

import (
	"math"
	"time"

	"github.com/curfew-proxy/curfew/internal/trust/pki"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

// Removals has the signed removals of a cluster. *pki.Identity implements it.
type Removals interface {
	Removal(id string) (_ pki.Removal, found bool)
	RemovedSince(since time.Time, limit int) []pki.Removal
	Cluster() string
}

// Removed is a node that is no longer a member.
type Removed struct {
	ID   ID
	Name string
	At   time.Time
}

func (r *Roster) removalOf(id ID) (_ pki.Removal, found bool) {
	if r.cfg.Removals == nil {
		return pki.Removal{}, false
	}
	return r.cfg.Removals.Removal(string(id))
}

// IsRemoved reports whether a node was removed from the cluster.
func (r *Roster) IsRemoved(id ID) bool {
	_, removed := r.removalOf(id)
	return removed
}

// IsFormer is like IsRemoved, but includes the nodes that a reset has left behind, for which no removal is signed.
func (r *Roster) IsFormer(id string) bool {
	_, forgotten := r.forgotten.Load(ID(id))
	return forgotten || r.IsRemoved(ID(id))
}

// OwnRemoval returns a *pki.RemovedError if this node was removed from its cluster.
func (r *Roster) OwnRemoval() error {
	if removal, removed := r.removalOf(r.cfg.Self); removed {
		return &pki.RemovedError{Removal: removal}
	}
	return nil
}

// RemovedSince returns the other nodes that were removed since a time. Connectors and tokens are no nodes.
func (r *Roster) RemovedSince(since time.Time) (list []Removed) {
	if r.cfg.Removals == nil {
		return nil
	}

	cluster := r.cfg.Removals.Cluster()
	for _, removal := range r.cfg.Removals.RemovedSince(since, math.MaxInt) {
		isNode := !removal.IsNote() && dialout.GenerationOf(removal) == 0 && !dialout.IsTokenID(cluster, removal.Node)
		if isNode && ID(removal.Node) != r.cfg.Self {
			list = append(list, Removed{ID: ID(removal.Node), Name: removal.Name, At: time.Unix(removal.At, 0)})
		}
	}
	return list
}
