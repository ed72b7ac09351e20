// SPDX-License-Identifier: Apache-2.0

// Package grants decides who may give, see and revoke access for a time. The node that takes a command checks it
// against its own configuration.
//
// Package session stores grants, package authz lets rules read them, and package order spreads and proves the changes.
package grants

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/internal/spelling"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/internal/listing"
)

// Config is what a Keeper needs.
type Config struct {
	Table    *session.Table
	Clock    session.Clock
	Orders   Orders
	Recorder Recorder
	// Declared returns the section "grants" of this node's configuration.
	Declared func() []config.Grant
	// Offered and ReadersOf are the methods of catalog.Catalog.
	Offered   func() []api.GrantNeed
	ReadersOf func(grant string) (all, ssh []string)
	// Waiting returns an error while this node cannot take orders.
	Waiting func() error
}

// Orders is an order.Executor.
type Orders interface {
	SpreadGrant(context.Context, session.Cutoff) (unconfirmed []string)
	Revoke(context.Context, session.TimedGrant, api.RevokeRequest, api.Caller) api.RevokeResult
	Near(name string) []string
}

// Recorder is an audit.Recorder.
type Recorder interface {
	Granted(api.GrantResult, api.Caller) error
	RoleMissing(by api.Caller, role, request string)
}

// Keeper implements control.Grants. It is safe for concurrent use.
type Keeper struct {
	cfg    Config
	limits limits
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

func mayRevoke(by api.Caller, g *session.TimedGrant) bool {
	return by.May(api.AdminKill) || slices.Contains(by.MayGive, g.Name) || samePerson(by.User, &g.User)
}

// samePerson is false if one of the two is nil.
func samePerson(a, b *session.Identity) bool {
	return a != nil && b != nil && a.Issuer == b.Issuer && a.Subject == b.Subject
}

// Revoke ends a grant on all nodes. An error means that nothing has changed.
func (k *Keeper) Revoke(ctx context.Context, req api.RevokeRequest, by api.Caller) (api.RevokeResult, error) {
	if err := k.cfg.Waiting(); err != nil {
		return api.RevokeResult{}, err
	}

	all := k.cfg.Table.Grants()
	i := slices.IndexFunc(all, func(g session.TimedGrant) bool { return strings.EqualFold(g.ID, req.ID) })
	if i < 0 {
		return api.RevokeResult{}, unknownID(req.ID, k.List(by))
	}

	g := all[i]
	if !mayRevoke(by, &g) {
		k.cfg.Recorder.RoleMissing(by, api.AdminKill, "revoking the grant "+g.ID)
		return api.RevokeResult{}, &api.Error{Code: api.CodeForbidden, Message: "you may not revoke this grant",
			Hint: cmp.Or(k.otherNode(g.Name), "ask its holder, somebody who may give it, or somebody with the role kill")}
	}
	if g.Revoked != nil { // no limit holds up the first revocation
		if err := k.limits.countCommand(by, k.cfg.Clock.Boot()); err != nil {
			return api.RevokeResult{}, err
		}
	}

	res := k.cfg.Orders.Revoke(ctx, g, req, by)
	res.Remaining = k.namesakesAt(&g, k.cfg.Clock.Wall())
	return res, nil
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
	if slices.ContainsFunc(k.cfg.Declared(), func(g config.Grant) bool { return g.Name == name }) {
		return ""
	}

	for _, need := range k.cfg.Offered() {
		if need.Name != name {
			continue
		}
		if need.Agent != "" {
			need.Node += " (--agent " + need.Agent + ")"
		}
		return "repeat this at the node " + need.Node + ", or add " + name + " to the section grants of this one"
	}
	return ""
}

// unknownID lists the grants that a caller may have meant: by a person's name, a grant's name, or a mistyped ID.
func unknownID(typed string, visible []api.Grant) error {
	var meant []string
	for _, g := range visible {
		isNearID := strings.HasPrefix(g.ID, typed) || spelling.Distance(g.ID, typed) <= 2
		if isNearID || g.Name == typed || g.User.HasName(typed) {
			meant = append(meant, fmt.Sprintf("%s (%s for %s)", g.ID, g.Name, g.User.Label()))
		}
	}

	e := &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("this node knows no grant with the ID %.64q", typed),
		Hint: "its time may be over; list those in force with: curfew grants"}
	if len(meant) > 0 {
		e.Hint = "did you mean: " + listing.FirstFew(meant, ", ")
	}
	return e
}
