// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package web tests web applications in a real browser.
package web

import (
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/harness"
)

func TestMain(m *testing.M) { harness.MainBusy(m) }
