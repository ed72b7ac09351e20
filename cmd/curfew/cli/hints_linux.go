// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"github.com/curfew-proxy/curfew/agent/host/rundir"
)

// socketOf returns the control socket of the agent with a run directory. It is empty if it is unknown.
func socketOf(run string) string {
	if run == "" {
		return ""
	}
	info, _ := rundir.Read(run)
	return info.Socket
}
