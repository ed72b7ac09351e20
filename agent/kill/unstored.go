// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"fmt"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
)

// firstLine returns the first of joined errors. Each write of an order fails in the same way.
func firstLine(err error) string {
	line, _, _ := strings.Cut(err.Error(), "\n")
	return line
}

// unstoredKill says what a kill has done that this node could not store.
func unstoredKill(res *api.KillResult, lock bool) error {
	done := "the sessions were terminated, but a restart could restore them"
	switch {
	case lock:
		done = "the lock is in effect and its sessions were terminated, but a restart could undo both"
	case len(res.Sessions) == 0:
		done = "no live session matches, and a restart could undo the kill"
	}
	return fmt.Errorf("%s: not stored on this node: %s%s", done, res.Unstored, whoStored(res.Nodes))
}

// whoStored describes which other nodes have stored an order. This node is the first of nodes.
func whoStored(nodes []api.KilledNode) (text string) {
	var stored, others []string
	for _, n := range nodes[min(len(nodes), 1):] {
		if n.State == api.KillAcknowledged || n.State == api.KillUnconfirmed {
			stored = append(stored, n.Name)
		} else {
			others = append(others, n.Name)
		}
	}
	if len(stored) > 0 {
		text += "; stored on " + strings.Join(stored, ", ")
	}
	if len(others) > 0 {
		text += "; not confirmed by " + strings.Join(others, ", ")
	}
	return text
}
