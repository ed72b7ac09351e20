// SPDX-License-Identifier: Apache-2.0

package api

import (
	"net/netip"
	"time"
)

// ConnectorInfo describes the connectors that share one name.
type ConnectorInfo struct {
	Name     string            `json:"name"`
	Labels   map[string]string `json:"labels,omitempty"`
	Token    string            `json:"token_id"`           // the token that the first connector joined with
	Services []string          `json:"services,omitempty"` // as named in the configuration
	Nodes    []string          `json:"nodes,omitempty"`    // the nodes that the connector is connected to
	// AwaySince is when the connector disconnected from the last node. It is zero unless Nodes is empty.
	AwaySince time.Time `json:"away_since,omitzero"`
	// Version is the version that one of the connectors reports, and Address is its source address as seen by a node.
	// Both can be up to a minute old, and nodes with too many connectors leave them empty.
	Version string     `json:"version,omitempty"`
	Address netip.Addr `json:"address,omitzero"`
	// TracksProcesses means that kills stop the processes that users start over SSH on the connector's host.
	TracksProcesses bool `json:"tracks_processes,omitempty"`
}

// ConnectorTokenRequest requests a token that connectors can use to join.
type ConnectorTokenRequest struct {
	Name   string            `json:"name"` // an asterisk matches any characters
	Labels map[string]string `json:"labels,omitempty"`
	TTL    Seconds           `json:"ttl_seconds"` // defaults to an hour
	Uses   int               `json:"uses"`        // with an asterisk, how many names can be in use at a time; defaults to 1,000
	// Replace lets a host take over the name of a disconnected connector with the same labels. The old connector is
	// removed.
	Replace bool `json:"replace,omitempty"`
}

// ConnectorTokenResult is the response to a ConnectorTokenRequest. The ID isn't secret.
type ConnectorTokenResult struct {
	TokenResult
	ID string `json:"id"`
	// Replace is copied from the request.
	Replace bool `json:"replace,omitempty"`
	// Upstreams are the upstreams of the services assigned to a connector that joins with this token. The connector
	// must allow them.
	//
	// It is a pointer, so that results can be compared.
	Upstreams *[]string `json:"upstreams,omitempty"`
}

// ConnectorRevocation removes connectors or revokes a token. Either Name or Token must be set.
type ConnectorRevocation struct {
	Name  string `json:"name,omitempty"`
	Token string `json:"token,omitempty"` // the token itself or its ID
	// WithConnectors also removes every connector that joined with Token, whether or not it's listed.
	WithConnectors bool `json:"with_connectors,omitempty"`
	// Timeout is the same as in ClusterChange.
	Timeout Seconds `json:"timeout_seconds,omitzero"`
}

// ConnectorRevocationResult is the response to a ConnectorRevocation.
type ConnectorRevocationResult struct {
	// Silent lists the nodes that didn't confirm the revocation. They will receive it the next time they reach another
	// node.
	Silent []string `json:"silent,omitempty"`
	// Verdict says whether access through the connectors was terminated.
	Verdict *Verdict `json:"verdict,omitempty"`
	// Running is the same as in KillResult.
	Running []RunningStatement `json:"running_statements,omitempty"`
}
