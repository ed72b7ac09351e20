// SPDX-License-Identifier: Apache-2.0

//go:build linux

package settings

import (
	"slices"
	"testing"

	"github.com/curfew-proxy/curfew/agent/config"
)

// Regression test: after a reload with another state directory, a new proxy process did not find its state, and did not start.
func TestReloadKeepsSettingsOfThePrivilegedProcess(t *testing.T) {
	begun, next := config.Default(), config.Default()
	next.State, next.User, next.Enforcement, next.URL = "/elsewhere", "other", config.EnforceUserspace, "https://other.example"
	changed := KeepFixed(next, begun)
	if want := []string{"state", "user", "enforcement"}; !slices.Equal(changed, want) {
		t.Errorf("needs a restart: %v, want %v", changed, want)
	}
	if next.State != begun.State || next.User != begun.User || next.Enforcement != begun.Enforcement {
		t.Errorf("%+v", next)
	}
}
