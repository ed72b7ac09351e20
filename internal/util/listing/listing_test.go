// SPDX-License-Identifier: Apache-2.0

package listing

import "testing"

func TestWaysToCutAText(t *testing.T) {
	const size = 5

	for _, c := range []struct{ text, prefix, excerpt, shortened string }{
		{"", "", "", ""},
		{"abcde", "abcde", "abcde", "abcde"},
		{"abcdef", "abcde", "abcde...", "ab..."},
		{"aéééé", "aéé", "aéé...", "a..."},
		{"ééé", "éé", "éé...", "é..."},
		{"a\xffb", "ab", "a\xffb", "a\xffb"},
	} {
		got := [...]string{Prefix(c.text, size), Excerpt(c.text, size), Shorten(c.text, size)}
		if want := [...]string{c.prefix, c.excerpt, c.shortened}; got != want {
			t.Errorf("Prefix, Excerpt and Shorten of %q are %q, want %q", c.text, got, want)
		}
	}
}

func TestFirstOfCountsTheRest(t *testing.T) {
	for _, c := range []struct {
		names []string
		total int
		want  string
	}{
		{nil, 0, ""},
		{[]string{"b", "a"}, 2, "b, a"},
		{[]string{"c", "b", "a"}, 3, "c, b, and 1 more"},
		{[]string{"a"}, 5, "a and 4 more"},
	} {
		if got := FirstOf(c.names, 2, c.total); got != c.want {
			t.Errorf("FirstOf(%q, 2, %d) = %q, want %q", c.names, c.total, got, c.want)
		}
	}
}

func TestCountFormsThePlural(t *testing.T) {
	for _, c := range []struct {
		n          int
		noun, want string
	}{
		{0, "node", "0 nodes"},
		{1, "node", "1 node"},
		{2, "web request", "2 web requests"},
		{1, "process", "1 process"},
		{2, "process", "2 processes"},
	} {
		if got := Count(c.n, c.noun); got != c.want {
			t.Errorf("Count(%d, %q) = %q, want %q", c.n, c.noun, got, c.want)
		}
	}
}
