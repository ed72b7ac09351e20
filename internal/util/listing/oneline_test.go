// SPDX-License-Identifier: Apache-2.0

package listing

import (
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"
)

func TestHintIsWholeOrReplaced(t *testing.T) {
	for _, messageSize := range []int{1, minMessage / 2, MaxLine} {
		for nameSize := range MaxLine {
			message := strings.Repeat("é", messageSize)
			hint := "Run this: curfew grant " + strings.Repeat("x", nameSize) + " prod"
			gotMessage, gotHint := FitLine(message, hint)

			want := hint
			if min(len(message), minMessage)+len(". "+hint) > MaxLine {
				want = "For next steps, run: curfew status"
			}
			if gotHint != want || len(gotMessage+". "+gotHint) > MaxLine || !utf8.ValidString(gotMessage) {
				t.Fatalf("FitLine(%q, %q) = %q, %q", message, hint, gotMessage, gotHint)
			}
			if gotMessage != message && !strings.HasSuffix(gotMessage, "...") {
				t.Fatalf("%q does not show that it was cut", gotMessage)
			}
		}
	}
}

func TestTextsAreOneValidLine(t *testing.T) {
	message, hint := FitLine("no\r\n+OK\x00\xff", "a\nb")
	if all := message + hint; strings.ContainsFunc(all, unicode.IsControl) || !utf8.ValidString(all) {
		t.Errorf("got %q, %q", message, hint)
	}
}
