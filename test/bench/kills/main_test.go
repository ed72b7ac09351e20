// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kills

import (
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
