// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
)

// numbered repeats a format, with the numbers i and i+1 as its arguments.
func numbered(format string, n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, format, i, i+1)
	}
	return b.String()
}

// allocated returns how many bytes it takes to load a text, garbage included.
func allocated(text string) (uint64, error) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := parseText(text)
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc, err
}

func TestLimits(t *testing.T) {
	times := strings.Repeat
	for name, tc := range map[string]struct{ text, want string }{
		"brackets":       {"services: " + times("[", 50_000) + times("]", 50_000), "nested more than 32 deep"},
		"braces":         {times("{a: ", 20_000), "nested more than 32 deep"},
		"dashes":         {times("- ", 50_000), "nested more than 32 deep"},
		"in one column":  {times("-\na:\n", 20_000), "nested more than 32 deep"},
		"keys":           {numbered("k%[1]d: 1\n", 60_000), "more than 256 keys"},
		"80,000 keys":    {numbered("k%[1]d: 1\n", 80_000), "punctuation marks"},
		"items":          {times("-\n", maxItems+1), "more than 20000 items"},
		"keys in braces": {"{" + numbered("k%[1]d: 1, ", 1000) + "}", "more than 256 keys"},
		"keys and lists": {numbered("k%[1]d:\n- a\n", 1000), "more than 256 keys"},
		"long key":       {times("k", 100_000) + ": [" + times("a,", 10_000) + "]", "more than 256 bytes"},
		"punctuation":    {times("[", maxFile), "punctuation marks"},
		"run":            {times("<", maxFile), "in a row"},
		"empty lines":    {"a: |\n b" + times("\n", 50_000), "empty lines in a row"},
		"tabs":           {`a: "` + times("\ta", 50_000), "more than 100 tabs"},
		"documents":      {times("---\na\n", 10_000), "document markers"},
		"services":       {"services: [" + times("a,", maxItems+1) + "]", "more than 20000 items"},
		"problems":       {"services: [" + times("{},", 1000) + "]", "more than 100 problems"},
		"aliases":        {"x-0: &a0 x\n" + numbered("x-%[2]d: &a%[2]d [*a%[1]d, *a%[1]d]\n", 99), "aliases expand"},
		"merges":         {"x-0: &a0 {}\n" + numbered("x-%[2]d: &a%[2]d {<<: [*a%[1]d, *a%[1]d]}\n", 99), "aliases expand"},
		"late alias":     {times("x-a: &a ["+times("a,", 16_000)+"]\n", 4) + "x-b: *a", "has aliases and more"},
		"long alias":     {"x-a: &a " + times("a", 100_000) + "\nx-b: [" + times("*a, ", 99) + "]", "aliases expand"},
	} {
		bytes, err := allocated(tc.text)
		if err == nil || !strings.Contains(err.Error(), tc.want) || bytes > 100e6 {
			t.Errorf("%s: %d bytes allocated, %.300v; want %q", name, bytes, err, tc.want)
		}
	}
}

func TestMemoryIsLinear(t *testing.T) {
	const service = "  - name: s%[1]d\n    <<: *a\n    require:\n    listen: ['[fd00::%[2]d]:5432']\n"
	var bytes [2]uint64
	for i, n := range []int{500, 5000} {
		var err error
		if bytes[i], err = allocated("x-a: &a {upstream: a:1, allow: true}\nservices:\n" + numbered(service, n)); err != nil {
			t.Fatal(err)
		}
	}
	if bytes[1] > 13*bytes[0] {
		t.Errorf("500 services allocate %d bytes, and 5000 allocate %d", bytes[0], bytes[1])
	}
}
