// SPDX-License-Identifier: Apache-2.0

package soak

import (
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
