// SPDX-License-Identifier: Apache-2.0

package session

import "time"

// MethodDrill is the Method and the issuer of the throw-away sessions of "curfew drill". Nobody has their key, so they
// open no service.
const MethodDrill = "drill"

// DrillService is the Service of their connections. No configured service can have this name.
const DrillService = "(drill)"

// drillRetention replaces TableConfig.Retention for these sessions: no user will ask why they have ended.
const drillRetention = time.Second

// isSpentDrill reports whether an entry is of a drill that is over. Lists leave it out.
func (e *entry) isSpentDrill() bool {
	return e.Method == MethodDrill && e.ended != nil && len(e.conns) == 0
}
