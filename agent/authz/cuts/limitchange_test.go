// SPDX-License-Identifier: Apache-2.0

package cuts

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/config"
)

// A new number or duration in these sections needs a line, or a place in this list.
var silent = []string{"max", "connections", "dial_timeout", "public_port", "max_header_size"}

func TestEachLimitIsExplained(t *testing.T) {
	old := config.Default()
	now := config.Default()
	old.Services = []config.Service{{Name: "db"}}
	now.Services = []config.Service{{Name: "new", MaxConnections: 1}, {Name: "db"}}
	if full, _ := ExplainLimits(old, now); full != "" {
		t.Errorf("without a change: %s", full)
	}

	for format, section := range map[string]any{"sessions.%s: ": &now.Sessions, "%s for db: ": &now.Services[1]} {
		for field, value := range reflect.ValueOf(section).Elem().Fields() {
			key := field.Tag.Get("yaml")
			if !value.CanInt() || slices.Contains(silent, key) {
				continue
			}

			value.SetInt(1)
			if full, brief := ExplainLimits(old, now); !strings.Contains(full, fmt.Sprintf(format, key)) ||
				!strings.Contains(brief, key) {
				t.Errorf("%s is missing in:\n%s\n%s", key, full, brief)
			}
		}
	}
}

func TestOnlyATighterLimitSuggestsAKill(t *testing.T) {
	loose := config.Default()
	tight := config.Default()
	tight.Sessions.EndsAt = "19:00"
	tight.Sessions.MaxAuthAge = time.Hour

	if full, _ := ExplainLimits(loose, tight); strings.Count(full, "curfew kill") != 2 {
		t.Errorf("tighter: %s", full)
	}
	if full, _ := ExplainLimits(tight, loose); strings.Count(full, "curfew extend") != 2 {
		t.Errorf("looser: %s", full)
	}
}
