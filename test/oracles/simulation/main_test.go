// SPDX-License-Identifier: Apache-2.0

package simulation

import (
	"flag"
	"runtime/debug"
	"testing"
)

// The simulation makes much garbage. Small clusters can trade memory for time.
func TestMain(m *testing.M) {
	flag.Parse()
	if *many <= 50 {
		debug.SetGCPercent(400)
	}
	m.Run()
}
