// SPDX-License-Identifier: Apache-2.0

package api

// Values of Health.Enforcement.
const (
	EnforcesInKernel    = "kernel"
	EnforcesInUserspace = "userspace"
	EnforcesWithoutGate = "gate-open" // a drill found that the gate lets payload through
)

// Health is what a node publishes about itself.
//
// It is empty until a new member has published it.
type Health struct {
	Enforcement string   `json:"enforcement,omitempty"`
	Layers      []string `json:"layers,omitempty"` // as in Status
	// Problems has the first few of the node's own problems from its Status. Their hints apply to that node's host.
	Problems []Problem `json:"problems,omitempty"`
}

// NodeProblem is a problem that another node published.
type NodeProblem struct {
	Node string `json:"node"`
	Problem
}

func (p NodeProblem) String() string { return "on " + p.Node + ": " + p.Problem.String() }

// Enforces reports whether a node serves users, and is known to end their connections in the kernel.
func (n NodeInfo) Enforces() bool {
	return n.State == NodeAlive && n.Ready && n.Enforcement == EnforcesInKernel
}

// AboutDisk is Problem.About for a disk that is nearly full.
const AboutDisk = "disk"
