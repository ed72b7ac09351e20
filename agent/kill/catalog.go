// SPDX-License-Identifier: Apache-2.0

package kill

import (
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/roster"
)

// Catalog says what the members serve, at one moment. Type catalog.Catalog implements it, and describes the methods.
type Catalog interface {
	ServedBy(node string) []string
	HasDatabases(roster.ID) bool
	TCPServices(roster.ID) []string

	Processes() roster.Tracking
	ProcessesFor(used map[roster.ID][]string) roster.Tracking
	LostServiceSince(time.Time) []roster.ID

	ReadersOf(grant string) (all, ssh, clusters []string)
	MayReadGrant(node, service, grant string) bool
}
