// SPDX-License-Identifier: Apache-2.0

package text

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/internal/util/display"
)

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
	if shown := out.String() + display.Clean(marks); strings.ContainsAny(shown, marks) {
		t.Errorf("%q", shown)
	}
}
