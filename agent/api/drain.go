// SPDX-License-Identifier: Apache-2.0

package api

import "time"

// AboutDrain is Problem.About while a node drains.
const AboutDrain = "drain"

// Drain says since when a node tells load balancers that it is not ready. It still serves all clients that come.
type Drain struct {
	Since time.Time `json:"since"`
	By    string    `json:"by,omitempty"` // the administrator; empty if the agent is stopping
}

// DrainRequest takes a node out of service, or puts it back.
type DrainRequest struct {
	Undo bool `json:"undo,omitempty"`
}

// DrainResult is the state of a node after a DrainRequest.
type DrainResult struct {
	Node  string `json:"node"`
	Drain *Drain `json:"drain,omitempty"` // nil if the node does not drain
}
