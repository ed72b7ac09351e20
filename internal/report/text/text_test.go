// SPDX-License-Identifier: Apache-2.0

package text

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestCleanShowsSpacesAndDisarmsControls(t *testing.T) {
	for text, want := range map[string]string{
		"Domain Users": "Domain Users", "Sales\u00a0EMEA": `Sales\u00a0EMEA`, "営業\u3000一課": `営業\u3000一課`,
		"\x1b[2J\n": "\uFFFD[2J\uFFFD", "a\u202eb\u2028": "a\uFFFDb\uFFFD", "\xff": "\uFFFD",
	} {
		if got := Clean(text); got != want {
			t.Errorf("%q becomes %q, want %q", text, got, want)
		}
	}
}

func TestNoMarkOfDirectionReachesTheTerminal(t *testing.T) {
	const marks = "\u061c\u200e\u200f\u202a\u202b\u202c\u202d\u202e\u2066\u2067\u2068\u2069\u009b"
	var out strings.Builder
	var back string
	if err := NewJSONEncoder(&out).Encode(marks + "é"); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal([]byte(out.String()), &back); err != nil || back != marks+"é" {
		t.Errorf("a program reads %q, %v", back, err)
	}
	if shown := out.String() + Clean(marks); strings.ContainsAny(shown, marks) {
		t.Errorf("%q", shown)
	}
}
