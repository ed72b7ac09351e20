// SPDX-License-Identifier: Apache-2.0

// Package grants decides who may give, view, and revoke temporary access. The node that receives a command checks it
// against its own configuration.
//
// Package session stores grants, package authz exposes them to rules, and package kill propagates and verifies changes.
package grants

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Cluster is a *fleet.Fleet.
type Cluster interface {
	OfferedGrants() []api.GrantNeed
	ReadersOf(grant string) (all, ssh, clusters []string)
	// Waiting returns an error while this node cannot take orders.
	Waiting() error
}

// Config is what a Keeper needs.
type Config struct {
	Table    *session.Table
	Clock    session.Clock
	Orders   Orders
	Recorder Recorder
	Settings *settings.Live
	Cluster  Cluster
}

// Orders is a *kill.Executor.
type Orders interface {
	SpreadGrant(context.Context, ...session.Cutoff) (unconfirmed []string)
	Revoke(context.Context, []session.TimedGrant, api.RevokeRequest, api.Caller) api.RevokeResult
	Near(name string) []string
}

// Recorder is an audit.Recorder.
type Recorder interface {
	Granted(api.GrantResult, api.Caller) error
	RoleMissing(by api.Caller, role, request string)
}

// Keeper implements server.Grants. It is safe for concurrent use.
type Keeper struct {
	cfg    Config
	limits limits
	giving singleflight.Group
}

// New returns a Keeper.
func New(c Config) *Keeper { return &Keeper{cfg: c} }

// List returns the grants in force that a caller may see, oldest first.
func (k *Keeper) List(by api.Caller) []api.Grant {
	return api.GrantsInForce(k.visibleTo(by), k.cfg.Clock.Wall())
}

func (k *Keeper) visibleTo(by api.Caller) []session.TimedGrant {
	return slices.DeleteFunc(k.cfg.Table.Grants(), func(g session.TimedGrant) bool {
		return !by.May(api.AdminView) && !mayRevoke(by, &g)
	})
}

// samePerson is false if one of the two is nil.
func samePerson(a, b *session.Identity) bool {
	return a != nil && b != nil && a.Issuer == b.Issuer && a.Subject == b.Subject
}

// namesakesAt returns the holder's other grants of the same name that hold at a time.
func (k *Keeper) namesakesAt(g *session.TimedGrant, at time.Time) []api.Grant {
	others := slices.DeleteFunc(k.cfg.Table.GrantsOf(&g.User), func(other session.TimedGrant) bool {
		return other.ID == g.ID || other.Name != g.Name || !other.HoldsAt(at)
	})
	return api.GrantsInForce(others, k.cfg.Clock.Wall())
}

// otherNode returns a hint if only another node declares a grant, and else "".
func (k *Keeper) otherNode(name string) string {
	if slices.ContainsFunc(k.cfg.Settings.Load().Grants, func(g config.Grant) bool { return g.Name == name }) {
		return ""
	}

	for _, need := range k.cfg.Cluster.OfferedGrants() {
		if need.Name != name {
			continue
		}
		if need.Agent != "" {
			need.Node += " (--agent " + need.Agent + ")"
		}
		return "run this again on node " + need.Node + ", or add " + name + " to this node's grants section"
	}
	return ""
}
