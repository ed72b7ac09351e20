// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// View describes the agent to operators. The caller owns the results. Implementations are safe for concurrent use.
type View interface {
	Status() api.Status
	Services() []api.ServiceInfo
	// Sessions returns the live and the recently ended sessions whose ID begins with a prefix in lower case. It is fast for a
	// whole ID.
	Sessions(prefix string) []api.SessionInfo
	// List returns the first sessions of a list, and the number of all that it selects.
	List(l session.List) (first []api.SessionInfo, total int)
	Connections() []api.ConnectionInfo
}

// Actor makes changes for operators. By is the operator, for the audit trail. The caller gets an *api.Error unchanged. Other errors
// are internal, except session.ErrNotFound and session.ErrTooMany. Implementations are safe for concurrent use.
type Actor interface {
	// Kill ends sessions, and returns when the result is known. The request is not empty, and its Session is empty or a full ID.
	Kill(ctx context.Context, req api.KillRequest, by api.Caller) (api.KillResult, error)
	// CreateSession creates a session for a key. The request has a subject, a key and a positive TTL.
	CreateSession(ctx context.Context, req api.CreateSessionRequest, by api.Caller) (api.CreateSessionResult, error)
}

// Cluster shows and changes the cluster of this node. Its errors are like those of an Actor. Implementations are safe for concurrent
// use.
type Cluster interface {
	Nodes() api.ClusterInfo
	// Token returns a token with which nodes can join. The request has a TTL and a number of uses above zero.
	Token(ctx context.Context, req api.TokenRequest, by api.Caller) (api.TokenResult, error)
	// Change returns when this node, and every node that it reaches, have carried out the change.
	Change(ctx context.Context, req api.ClusterChange, by api.Caller) error
}

// Recorder adds records to the audit trail. Its methods do not block, and are safe for concurrent use.
type Recorder interface {
	RoleMissing(by api.Caller, role, request string)
	ConfigurationChanged(by api.Caller, change string)
}
