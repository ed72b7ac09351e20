// SPDX-License-Identifier: Apache-2.0

package api

import "time"

// AboutDrain is Problem.About while a node is draining.
const AboutDrain = "drain"

// Drain records when a node started telling load balancers that it isn't ready. The node still serves any clients that
// connect.
type Drain struct {
	Since time.Time `json:"since"`
	By    string    `json:"by,omitempty"` // the administrator; empty if the agent is stopping
}

// DrainRequest takes a node out of service or puts it back in service.
type DrainRequest struct {
	Undo bool `json:"undo,omitempty"`
}

// DrainResult is the state of a node after a DrainRequest.
type DrainResult struct {
	Node  string `json:"node"`
	Drain *Drain `json:"drain,omitempty"` // nil if the node isn't draining
	// Warning is set if stopping the node would leave other nodes with strict services without a majority.
	Warning *Problem `json:"warning,omitempty"`
}
