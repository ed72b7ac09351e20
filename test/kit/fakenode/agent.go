// SPDX-License-Identifier: Apache-2.0

// Package fakenode stands in for the agent around a node of a cluster. Tests embed its types, and replace methods.
package fakenode

import (
	"context"
	"errors"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/replication"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Agent implements the interfaces of package cluster, for an agent without connections, services and tokens.
type Agent struct{}

func (Agent) Publish(api.Event)                 {}
func (Agent) ClusterChanged(api.Caller, string) {}

func (Agent) StrictAfter() time.Duration { return time.Minute }
func (Agent) StrictKeys() []string       { return nil }
func (Agent) DefaultKeys() []string      { return nil }
func (Agent) OnlyStrict() bool           { return false }

func (Agent) Match(api.KillRequest) ([]session.ID, error)                       { return nil, nil }
func (Agent) Reconsider(context.Context, session.Recheck) ([]session.ID, error) { return nil, nil }
func (Agent) Cut(context.Context, func(string) bool, session.Reason)            {}
func (Agent) AppKey() ([]byte, error)                                           { return nil, errors.ErrUnsupported }
func (Agent) Leftovers() []byte                                                 { return nil }
func (Agent) HasLeftovers(b []byte) bool                                        { return len(b) > 0 }

func (Agent) Outcome(context.Context, []replication.EndedSession) (replication.Outcome, error) {
	return replication.Outcome{Verified: true}, nil
}

func (Agent) Offer() []byte               { return nil }
func (Agent) OffersChanged()              {}
func (Agent) IsConnector(string) bool     { return false }
func (Agent) TakesConnectors() bool       { return false }
func (Agent) Sign([]byte) ([]byte, error) { return nil, errors.ErrUnsupported }
func (Agent) ApplyRemovals()              {}

func (Agent) Key() ([]byte, time.Duration) { return nil, 0 }
func (Agent) Unlock([]byte) error          { return nil }
func (Agent) DropLocked()                  {}

// Host implements replication.Host, for an engine that runs without package cluster.
type Host struct{ Agent }

func (Host) IsFormer(string) bool                                    { return false }
func (Host) Resolve(context.Context, []byte) ([]session.ID, error)   { return nil, nil }
func (Host) Answer(context.Context, string, []byte) ([]byte, error)  { return nil, nil }
func (Host) Documents() []replication.Document                       { return nil }
func (Host) TakeDocument(string, replication.Document) error         { return nil }
func (Host) Comparing(context.Context, string, bool) (func(), error) { return func() {}, nil }
func (Host) HasCaughtUp() bool                                       { return true }
func (Host) SkewChanged(replication.Skew)                            {}
func (Host) MajorityChanged(replication.Majority)                    {}
func (Host) BecameReady()                                            {}
