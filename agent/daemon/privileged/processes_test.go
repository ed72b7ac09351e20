// SPDX-License-Identifier: Apache-2.0

//go:build linux

package privileged

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/config"
)

func TestOnlyAnExplicitSettingStopsAnAgentThatCannotTrack(t *testing.T) {
	fails := func(*config.Config) error { return errors.New("no BTF") }
	byDefault := config.Service{Name: "ssh", Processes: config.EndOnKill, ProcessesByDefault: true}

	c := &config.Config{Services: []config.Service{byDefault}}
	warning, err := offerOrUntrack(c, fails)
	if tracked, _ := trackedServices(c); err != nil || len(tracked) > 0 || !strings.Contains(warning, "no BTF") {
		t.Errorf("with the default: tracked %v, warning %q, error %v", tracked, warning, err)
	}

	c = &config.Config{Services: []config.Service{byDefault, {Name: "other", Processes: config.EndOnKill}}}
	if _, err := offerOrUntrack(c, fails); err == nil {
		t.Error("the explicit setting was ignored")
	}
}

func TestANamesakeDoesNotGiveUpTheMarksOfAService(t *testing.T) {
	tracked, abandoned := trackedServices(&config.Config{Services: []config.Service{
		{Name: "ssh", Upstream: "127.0.0.1:22", Processes: config.EndOnKill},
		{Name: "ssh", Upstream: "127.0.0.1:22", Connectors: map[string]string{}},
	}})

	if len(tracked) != 1 || tracked["ssh"].Upstream == "" || slices.Contains(abandoned, "ssh") {
		t.Errorf("tracked %v, abandoned %v", tracked, abandoned)
	}
}
