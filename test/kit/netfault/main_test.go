// SPDX-License-Identifier: Apache-2.0

//go:build linux

package netfault

import (
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

func TestMain(m *testing.M) {
	kit.IsolateIfPossible()
	m.Run()
}
