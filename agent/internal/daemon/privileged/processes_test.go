// SPDX-License-Identifier: Apache-2.0

//go:build linux

package privileged

import (
	"slices"
	"testing"

	"github.com/curfew-proxy/curfew/agent/config"
)

func TestANamesakeDoesNotGiveUpTheMarksOfAService(t *testing.T) {
	tracked, abandoned := trackedServices(&config.Config{Services: []config.Service{
		{Name: "ssh", Upstream: "127.0.0.1:22", Processes: config.EndOnKill},
		{Name: "ssh", Upstream: "127.0.0.1:22", Connectors: map[string]string{}},
	}})

	if len(tracked) != 1 || tracked["ssh"].Upstream == "" || slices.Contains(abandoned, "ssh") {
		t.Errorf("tracked %v, abandoned %v", tracked, abandoned)
	}
}
