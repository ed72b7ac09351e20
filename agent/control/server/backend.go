// SPDX-License-Identifier: Apache-2.0

package server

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
	// Remove is Change for a removal or a reset. Without an error, the result has a verdict.
	Remove(ctx context.Context, req api.ClusterChange, by api.Caller) (api.KillResult, error)
}

// Recorder adds records to the audit trail. Its methods do not block, and are safe for concurrent use.
type Recorder interface {
	RoleMissing(by api.Caller, role, request string)
	ConfigurationChanged(by api.Caller, change string)
}

// Places knows the names of the cluster's nodes and connectors.
type Places interface {
	HasNode(name string) bool
	// SharesName reports whether a member has a service of its own and one for connectors under one name.
	SharesName(node, service string) bool
	// FindConnector reports whether a connector has a name, and whether a service is one for connectors.
	FindConnector(name, service string) (known, served bool)
}

// Work knows what people have left running, on all nodes.
type Work interface {
	// Processes lists what they have started through SSH.
	Processes(context.Context, api.ProcessQuery) (api.ProcessList, error)
	// Keep records that root starts a program which no order will end.
	Keep(context.Context, api.KeepRequest, api.Caller) error
	// ClearStatements takes statements off the lists.
	ClearStatements(context.Context, api.ClearRequest, api.Caller) api.ClearResult
}

// Node tests this node, and takes it out of service. Its errors are like those of an Actor.
type Node interface {
	// Drain takes the node out of service, or puts it back.
	Drain(api.DrainRequest, api.Caller) (api.DrainResult, error)
	// Drill tests a kill and a deadline on all nodes.
	Drill(context.Context, api.Caller) (api.DrillResult, error)
	// Checks tries the files and servers that the configuration names.
	Checks(context.Context) []api.Check
}
