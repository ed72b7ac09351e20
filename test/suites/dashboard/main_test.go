// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package dashboard tests the administrators' dashboard in a real browser.
package dashboard

import (
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/harness"
)

func TestMain(m *testing.M) { harness.MainBusy(m) }
