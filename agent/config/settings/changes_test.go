// SPDX-License-Identifier: Apache-2.0

//go:build linux

package settings

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/config"
)

// A reload names the settings that are read only at the start and have changed since then.
func TestNeedRestart(t *testing.T) {
	at := func(change func(*config.Config)) *Proxy {
		c := config.Default()
		c.Providers = []config.Provider{{Name: "corp"}}
		c.Cluster.Listen, c.Cluster.Advertise = netip.MustParseAddrPort("127.0.0.1:7946"), "localhost:7946"
		change(c)
		return &Proxy{Config: c}
	}
	begun := at(func(*config.Config) {})
	for want, change := range map[string]func(*config.Config){
		"":         func(*config.Config) {},
		"cluster":  func(c *config.Config) { c.Cluster.Seeds = []string{"other:7946"} },
		"listen":   func(c *config.Config) { c.Listen = nil },
		"url":      func(c *config.Config) { c.URL = "https://other.example" },
		"metrics":  func(c *config.Config) { c.Metrics = netip.MustParseAddrPort("127.0.0.1:9") },
		"nothing5": func(c *config.Config) { c.TLS.Certificate = "own.pem" },
		"nothing1": func(c *config.Config) { c.Cluster.StrictAfter = time.Minute },
		"nothing2": func(c *config.Config) { c.Providers[0].ClientID, c.Sessions.AbsoluteTimeout = "other", time.Minute },
		"nothing3": func(c *config.Config) { c.Providers = nil },
		"nothing4": func(c *config.Config) { c.Limits.DrainTimeout = time.Hour },
	} {
		running := at(change)
		running.Config = InEffect(begun, running)
		if keys := NeedRestart(begun, running); len(keys) > 0 {
			t.Errorf("the audit trail would record %v before the restart", keys)
		}

		got := NeedRestart(begun, at(change))
		if want == "" || strings.HasPrefix(want, "nothing") {
			if len(got) != 0 {
				t.Errorf("%s: %v", want, got)
			}
		} else if len(got) != 1 || !strings.HasPrefix(got[0], want) {
			t.Errorf("%v, want %s", got, want)
		}
	}
	withOwn := at(func(c *config.Config) { c.TLS.Certificate = "own.pem" })
	if got := NeedRestart(withOwn, begun); len(got) != 1 || !strings.HasPrefix(got[0], "tls") {
		t.Errorf("without tls: %v", got)
	}
	fixed := at(func(c *config.Config) { c.URL = "https://other.example" })
	fixed.Fixed = []string{"state", "user"}
	if got := NeedRestart(begun, fixed); !slices.Equal(got, []string{"state", "user", "url"}) {
		t.Errorf("with keys that the privileged process has kept: %v", got)
	}
	none := at(func(c *config.Config) { c.Providers = nil })
	if got := NeedRestart(none, begun); len(got) != 1 || !strings.HasPrefix(got[0], "providers") {
		t.Errorf("the first provider: %v", got)
	}
}
