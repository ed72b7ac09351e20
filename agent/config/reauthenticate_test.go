// SPDX-License-Identifier: Apache-2.0

package config

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

func TestReauthenticate(t *testing.T) {
	for text, want := range map[string]string{
		"max: 5":                           "[kill timeout sign-out]",
		"reauthenticate: [Kill, sign-out]": "[kill sign-out]",
		"reauthenticate: kill":             "[kill]",
		"reauthenticate: []":               "[]",
		"reauthenticate:":                  "use [] for none",
		"reauthenticate: [kill, logout]":   "sessions.reauthenticate[1]",
	} {
		c, err := load(t, "services: [{name: db, upstream: '127.0.0.1:1', allow: 'true'}]\nsessions:\n  "+text+"\n")
		got := fmt.Sprint(err)
		if err == nil { // as the proxy process gets it
			var passed Sessions
			encoded, _ := json.Marshal(c.Sessions)
			if err := json.Unmarshal(encoded, &passed); err != nil {
				t.Fatal(err)
			}
			got = fmt.Sprint(passed.ReauthenticateAfter())
		}
		if !strings.Contains(got, want) {
			t.Errorf("%q: %s", text, got)
		}
	}
}
