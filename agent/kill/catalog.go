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

// EmptyCatalog is a Catalog without members and services. Embed it to implement only some methods.
type EmptyCatalog struct{}

func (EmptyCatalog) ServedBy(string) []string                            { return nil }
func (EmptyCatalog) HasDatabases(roster.ID) bool                         { return false }
func (EmptyCatalog) TCPServices(roster.ID) []string                      { return nil }
func (EmptyCatalog) Processes() roster.Tracking                          { return roster.Tracking{} }
func (EmptyCatalog) ProcessesFor(map[roster.ID][]string) roster.Tracking { return roster.Tracking{} }
func (EmptyCatalog) LostServiceSince(time.Time) []roster.ID              { return nil }
func (EmptyCatalog) ReadersOf(string) (all, ssh, clusters []string)      { return nil, nil, nil }

// MayReadGrant is true, as for each service that a catalog lacks.
func (EmptyCatalog) MayReadGrant(_, _, _ string) bool { return true }
