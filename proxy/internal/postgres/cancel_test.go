// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"testing"

	"github.com/curfew-proxy/curfew/proxy/internal/wire"
)

// The pooler's next client would hang. The server is nil, so any use of it fails the test.
func TestAPoolerGetsNoCancelInTheMiddleOfACopy(t *testing.T) {
	c := cancellation{backend: wire.Backend{Pooled: true, Key: make([]byte, minKey)}, incomplete: true}
	if stopped, err := c.stop(t.Context(), nil); stopped != 1 || err != nil {
		t.Errorf("%d stopped: %v", stopped, err)
	}
}
