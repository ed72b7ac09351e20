// SPDX-License-Identifier: Apache-2.0

package client

import (
	"testing"

	"github.com/curfew-proxy/curfew/internal/service/protocols"
)

func TestEachProtocolHasPrograms(t *testing.T) {
	for _, name := range protocols.Names() {
		p, known := programs[name]
		if !known {
			t.Errorf("%s has no entry in programs", name)
		} else if protocols.Named(name).Database && p.refuse == nil {
			t.Errorf("a local port can't tell clients of %s why it refuses them", name)
		}
	}
}
