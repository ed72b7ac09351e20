// SPDX-License-Identifier: Apache-2.0

package main

import (
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/internal/service/loophole"
	"github.com/curfew-proxy/curfew/internal/session"
)

// exampleRule matches a rule in single quotes, or in a block of YAML.
var exampleRule = regexp.MustCompile(`(?:allow|give|take):? (?:'([^'\n]+)'|\|\n((?:  .*\n)+))`)

// Operators copy examples. A rule that names a group must not admit a user who is in none.
func TestExampleRulesRefuseAUserWithoutGroups(t *testing.T) {
	outsider := authz.Input{
		Session:   &session.Session{Identity: session.Identity{Subject: "mallory", AMR: []string{"pwd", "otp"}}},
		Source:    netip.MustParseAddr("10.0.0.1"),
		Now:       time.Unix(0, 0),
		Connector: &authz.Connector{Name: "web17", Labels: map[string]string{"env": "prod"}},
	}

	var paths []string
	for _, pattern := range []string{"README.md", "docs/*/*.md", "packaging/*/*.md", "packaging/*.yaml", "packaging/*/*.yaml"} {
		found, _ := filepath.Glob("../../" + pattern) // the pattern is valid
		paths = append(paths, found...)
	}

	checked := 0
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}

		for _, match := range exampleRule.FindAllStringSubmatch(string(text), -1) {
			rule := match[1] + match[2]
			if authz.FindLoophole([]string{rule}, []loophole.Provider{{HasScopes: true}}) != loophole.None {
				t.Errorf("%s: %s has a loophole", path, rule)
			}
			if !strings.Contains(rule, "identity.groups") {
				continue
			}
			checked++

			program, err := authz.CompileWeb(rule)
			if err != nil {
				t.Fatalf("%s: %v", path, err)
			}
			if allowed, _ := program.Allow(outsider); allowed {
				t.Errorf("%s: %s admits a user without groups", path, rule)
			}
		}
	}

	if checked < 30 {
		t.Errorf("only %d rules were found", checked)
	}
}
