// SPDX-License-Identifier: Apache-2.0

package display

import (
	"testing"
	"time"
)

func check[T comparable](t *testing.T, format func(T) string, cases map[T]string) {
	t.Helper()
	for in, want := range cases {
		if got := format(in); got != want {
			t.Errorf("%#v becomes %q, want %q", in, got, want)
		}
	}
}

func TestSpan(t *testing.T) {
	check(t, Span, map[time.Duration]string{
		-time.Second: "0s", 0: "0s", 999 * time.Millisecond: "0s", 59 * time.Second: "59s", time.Minute: "1m",
		90 * time.Second: "1m30s", 119 * time.Minute: "1h59m", 47 * time.Hour: "47h", 48 * time.Hour: "2d", 73*time.Hour + time.Minute: "3d1h",
		// Durations are rounded, so that a session of an hour is not shown as 59m59s a moment later.
		time.Hour - time.Millisecond: "1h", 2*time.Hour - 20*time.Millisecond: "2h", 48*time.Hour - time.Second: "2d",
	})
}

func TestPrecise(t *testing.T) {
	check(t, Precise, map[time.Duration]string{
		0: "0s", 7: "7ns", 999: "999ns", 1234: "1.23µs", 912345: "912µs", 1234567: "1.23ms", 98765432: "98.8ms", 1234567890: "1.23s", -5: "-5ns",
	})
}

// Names come from providers that let users choose them: they must not reach the terminal raw.
func TestClean(t *testing.T) {
	check(t, Clean, map[string]string{
		"Zoë 木": "Zoë 木", "a\x1b[31m": "a\uFFFD[31m", "a\nb\tc": "a\uFFFDb\uFFFDc", "\u202egnp": "\uFFFDgnp", "\u009b1m": "\uFFFD1m", "\xff": "\uFFFD",
		"Domain Users": "Domain Users", "Sales\u00a0EMEA": `Sales\u00a0EMEA`, "営業\u3000一課": `営業\u3000一課`,
		"\x1b[2J\n": "\uFFFD[2J\uFFFD", "a\u202eb\u2028": "a\uFFFDb\uFFFD",
	})
	check(t, CleanLines, map[string]string{"a\x1b\n\tb": "a\uFFFD\n    b"})
}

func TestBytesText(t *testing.T) {
	check(t, Bytes, map[uint64]string{
		0: "0B", 1023: "1023B", 1024: "1.0KiB", 1536: "1.5KiB", 5 << 20: "5.0MiB", 1<<64 - 1: "16.0EiB",
	})
}
