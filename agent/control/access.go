// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"net/url"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Kill ends sessions.
func (c *Client) Kill(ctx context.Context, req api.KillRequest) (res api.KillResult, err error) {
	role := api.AdminKill
	if req.All || req.Where != "" {
		role = api.AdminKillAll
	}
	return res, c.anyNode(ctx, role).post(ctx, "/v1/kill", req, &res)
}

// CreateSession creates a session for a key.
func (c *Client) CreateSession(ctx context.Context, req api.CreateSessionRequest) (res api.CreateSessionResult, err error) {
	return res, c.post(ctx, "/v1/sessions", req, &res)
}

// Lock ends the sessions of a user or a group, and refuses new ones.
func (c *Client) Lock(ctx context.Context, req api.LockRequest) (res api.KillResult, err error) {
	return res, c.anyNode(ctx, api.AdminKill).post(ctx, "/v1/locks", req, &res)
}

// Unlock lifts locks.
func (c *Client) Unlock(ctx context.Context, req api.UnlockRequest) (res api.UnlockResult, err error) {
	return res, c.anyNode(ctx, api.AdminKill).post(ctx, "/v1/unlock", req, &res)
}

// Locks lists the locks in force, oldest first.
func (c *Client) Locks(ctx context.Context) (list []api.Lock, err error) {
	return list, c.anyNode(ctx, api.AdminView).get(ctx, "/v1/locks", nil, &list)
}

// Near returns names of known users that resemble a name, or none if a user has the name.
func (c *Client) Near(ctx context.Context, name string) (list []string, err error) {
	return list, c.anyNode(ctx, api.AdminView).get(ctx, "/v1/names", url.Values{"near": {name}}, &list)
}

// Grants lists the grants in force that the caller may see, oldest first.
func (c *Client) Grants(ctx context.Context) (list []api.Grant, err error) {
	return list, c.anyNode(ctx, api.AdminView).get(ctx, "/v1/grants", nil, &list)
}

// Grant gives a person access for a time.
func (c *Client) Grant(ctx context.Context, req api.GrantRequest) (res api.GrantResult, err error) {
	mayGive := func(me api.Caller) bool { return slices.Contains(me.MayGive, req.Name) }
	return res, c.anyNodeThat(ctx, mayGive).post(ctx, "/v1/grants", req, &res)
}

// Revoke ends grants.
func (c *Client) Revoke(ctx context.Context, req api.RevokeRequest) (res api.RevokeResult, err error) {
	mayRevoke := func(me api.Caller) bool {
		mayBeGiver := slices.Contains(me.MayGive, req.Name) || (req.Name == "" && len(me.MayGive) > 0) // an ID has no name
		return me.May(api.AdminKill) || mayBeGiver
	}
	return res, c.anyNodeThat(ctx, mayRevoke).post(ctx, "/v1/grants/revoke", req, &res)
}

// ClearStatements ends the reports of statements that an administrator has checked at their server. It stops none.
func (c *Client) ClearStatements(ctx context.Context, req api.ClearRequest) (api.ClearResult, error) {
	var res api.ClearResult
	err := c.anyNode(ctx, api.AdminKill).post(ctx, "/v1/statements/clear", req, &res)
	return res, err
}
