// SPDX-License-Identifier: Apache-2.0

package api

import (
	"net/netip"
	"time"
)

// ConnectorInfo describes the connectors with one name.
type ConnectorInfo struct {
	Name     string            `json:"name"`
	Labels   map[string]string `json:"labels,omitempty"`
	Token    string            `json:"token_id"`           // with which the first of them has joined
	Services []string          `json:"services,omitempty"` // by their names in the configuration
	Nodes    []string          `json:"nodes,omitempty"`    // the members to which it is connected
	// AwaySince is when it has left the last member. It is zero while there are Nodes.
	AwaySince time.Time `json:"away_since,omitzero"`
	// Version is what one of them claims, and Address is where a member sees it come from. Both can be a minute old.
	// Members with too many connectors leave them empty.
	Version string     `json:"version,omitempty"`
	Address netip.Addr `json:"address,omitzero"`
}

// ConnectorTokenRequest requests a token with which connectors can join.
type ConnectorTokenRequest struct {
	Name   string            `json:"name"` // a star stands for any characters
	Labels map[string]string `json:"labels,omitempty"`
	TTL    Seconds           `json:"ttl_seconds"` // zero: an hour
	Uses   int               `json:"uses"`        // with a star: how many names it gives at a time; zero: 1,000
	// Replace lets a host take the name of a connector with the same labels that is away. That one is removed.
	Replace bool `json:"replace,omitempty"`
}

// ConnectorTokenResult is the answer to a ConnectorTokenRequest. The ID is no secret.
type ConnectorTokenResult struct {
	TokenResult
	ID string `json:"id"`
	// Replace repeats that of the request.
	Replace bool `json:"replace,omitempty"`
	// Upstreams are those of the services that a connector with this token gets. It must allow them.
	//
	// It is a pointer, so that results can be compared.
	Upstreams *[]string `json:"upstreams,omitempty"`
}

// ConnectorRevocation removes connectors, or withdraws a token. Either Name or Token is set.
type ConnectorRevocation struct {
	Name  string `json:"name,omitempty"`
	Token string `json:"token,omitempty"` // its text or its ID
	// WithConnectors also removes all that have joined with Token, listed or not.
	WithConnectors bool `json:"with_connectors,omitempty"`
	// Timeout is as in ClusterChange.
	Timeout Seconds `json:"timeout_seconds,omitzero"`
}

// ConnectorRevocationResult is the answer to a ConnectorRevocation.
type ConnectorRevocationResult struct {
	// Silent has the members that have not confirmed it. They learn of it when they next reach another one.
	Silent []string `json:"silent,omitempty"`
	// Verdict says whether access through them is over.
	Verdict *Verdict `json:"verdict,omitempty"`
	// Running is as in KillResult.
	Running []RunningStatement `json:"running_statements,omitempty"`
}
