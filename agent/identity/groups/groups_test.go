// SPDX-License-Identifier: Apache-2.0

package groups

import (
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

func TestOddNamesStayAsTheyAre(t *testing.T) {
	odd := []string{"dba", "Sales\u00a0EMEA", "営業\u3000一課", " dba", "dba\u00a0", " ", "a\tb\n", "d\u200bba", "\x1b[2J",
		"CN=x" + strings.Repeat(",OU=Regional Unit", 16), strings.Repeat("x", MaxName)}
	if got, err := Clean(append([]string{""}, odd...)); err != nil || !slices.Equal(got, odd) {
		t.Errorf("%q, %v", got, err)
	}
	if got, err := Clean([]string{""}); err != nil || got != nil {
		t.Errorf("only an empty name: %q, %v", got, err)
	}
}

func TestShortenedNamesKeepTheirEndsAndDiffer(t *testing.T) {
	long := func(middle string) string {
		return "CN=a" + strings.Repeat("é", MaxName) + middle + strings.Repeat("é", MaxName) + ",DC=corp"
	}
	got, err := Clean([]string{long("1"), long("2")})
	if err != nil || len(got) != 2 || got[0] == got[1] {
		t.Fatalf("%q, %v", got, err)
	}
	if !strings.HasPrefix(got[0], "CN=aé") || !strings.HasSuffix(got[0], "é,DC=corp") {
		t.Errorf("the ends of %q have changed", got[0])
	}
	if imitated, _ := Clean(got[:1]); imitated[0] == got[0] {
		t.Error("a group can take the name of a long one")
	}
}

func TestSizesAreLimited(t *testing.T) {
	for _, tc := range []struct {
		count, length int
		ok            bool
	}{{MaxCount, 256, true}, {MaxCount + 1, 1, false}, {MaxCount, 257, false}, {3 * MaxCount, 0, true}} {
		got, err := Clean(slices.Repeat([]string{strings.Repeat("x", tc.length)}, tc.count))
		if (err == nil) != tc.ok || err != nil && got != nil {
			t.Errorf("%d names of %d bytes: %d groups, %v", tc.count, tc.length, len(got), err)
		}
	}
}

func FuzzClean(f *testing.F) {
	f.Add("dba", "dba ")
	f.Add("a\xff", "a\xfe")
	f.Add(strings.Repeat("x", MaxName+1), shorten(strings.Repeat("x", MaxName+1)))
	f.Fuzz(func(t *testing.T, a, b string) {
		if a == "" || b == "" {
			return
		}
		got, err := Clean([]string{a, b})
		if err != nil || len(got) != 2 || (got[0] == got[1]) != (a == b) {
			t.Fatalf("%q, %v", got, err)
		}
		if !utf8.ValidString(got[0]) || len(got[0]) > MaxName {
			t.Errorf("other nodes refuse %q", got[0])
		}
	})
}
