// SPDX-License-Identifier: Apache-2.0

//go:build linux

package conventions

import (
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

func TestMain(m *testing.M) {
	// The go command may have to download modules, and kit.Outside has no way out of a user namespace.
	if kit.Namespaces() == nil {
		kit.IsolateIfPossible()
	}
	m.Run()
}
