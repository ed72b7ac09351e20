// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

func TestMain(m *testing.M) {
	kit.IsolateOrSkip()
	m.Run()
}
