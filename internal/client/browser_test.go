// SPDX-License-Identifier: Apache-2.0

package client

import "testing"

// An agent that was taken over must not open files or start programs on its users' machines.
func TestOnlyTheAgentsOwnPagesAreOpened(t *testing.T) {
	const opened, shown, refused = "opened", "shown", "refused"
	for agent, pages := range map[string]map[string]string{
		"db.example.com:8443": {
			"https://db.example.com:8443/start/x":      opened,
			"https://DB.example.com:8443/start/x?y=z":  opened,
			"https://db.example.com/start/x":           shown, // another port
			"https://db.example.com.evil.example:8443": shown,
			"http://db.example.com:8443/start/x":       refused,
			"https://db.example.com:8443@evil.example": refused,
			"file:///etc/passwd":                       refused,
			"file://db.example.com:8443/x":             refused,
			"javascript:alert(1)":                      refused,
			"ms-msdt:/id":                              refused,
			"/start/x":                                 refused,
			"":                                         refused,
			"-psn":                                     refused,
			"https://db.example.com:8443/\x1b[2J":      refused,
			"https://db.example.com:8443/\u202e":       refused,
		},
		"db.example.com:443": {"https://db.example.com/start/x": opened},
		"[::1]:8443":         {"https://[::1]:8443/start/x": opened},
	} {
		addr, err := ParseAddress(agent)
		if err != nil {
			t.Fatal(err)
		}
		for page, want := range pages {
			got, started := shown, false
			ok, err := (&Agent{Address: addr}).OpenPage(page, func(p string) error { started = p == page; return nil })
			switch {
			case err != nil:
				got = refused
			case ok:
				got = opened
			}
			if got != want || started != (want == opened) {
				t.Errorf("%s sends %q: %s (%v), want %s", agent, page, got, err, want)
			}
		}
	}
}
