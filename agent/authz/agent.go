// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"context"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Agent carries out and records an Authorizer's decisions, and knows the rest of the cluster. Only Cut may block.
type Agent interface {
	// Cut ends a connection of a session that goes on, and tells the client why.
	Cut(ctx context.Context, c *session.Connection, why error)
	// SetDeadline makes a connection end at a time, in place of the time of the last call. That time can be now.
	SetDeadline(*session.Connection, session.ConnectionEnd)

	// RequestRefused records that policy has refused or ended a web request.
	RequestRefused(r *OpenRequest, s session.Session, decision string, why error)
	// RequestGranted records a web request that has needed grants, which are named as by GrantsBehind.
	RequestGranted(r *OpenRequest, s session.Session, grants []string)

	// Labels returns those of a connector, if this node knows it.
	Labels(connector string) (labels map[string]string, known bool)
	// OfferedGrants returns the grants that the members give, for the hints in refusals.
	OfferedGrants() []api.GrantNeed
}

// NoAgent is the Agent of an Authorizer that only answers questions. It ends and records nothing.
type NoAgent struct{}

func (NoAgent) Cut(context.Context, *session.Connection, error)             {}
func (NoAgent) SetDeadline(*session.Connection, session.ConnectionEnd)      {}
func (NoAgent) RequestRefused(*OpenRequest, session.Session, string, error) {}
func (NoAgent) RequestGranted(*OpenRequest, session.Session, []string)      {}
func (NoAgent) Labels(string) (map[string]string, bool)                     { return nil, false }
func (NoAgent) OfferedGrants() []api.GrantNeed                              { return nil }
