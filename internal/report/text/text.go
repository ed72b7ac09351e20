// SPDX-License-Identifier: Apache-2.0

// Package text formats values for people at a terminal.
package text

import (
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// Clean replaces characters that could change the terminal: control characters, line breaks and marks for the direction of text.
// It writes an unusual space as an escape such as \u00a0, which is also how a policy names it.
func Clean(s string) string {
	var b strings.Builder
	for _, r := range s {
		switch {
		case unicode.IsPrint(r):
			b.WriteRune(r)
		case unicode.Is(unicode.Zs, r):
			fmt.Fprintf(&b, `\u%04x`, r)
		default:
			b.WriteRune('\uFFFD')
		}
	}
	return b.String()
}

// CleanLines is clean for text of several lines.
func CleanLines(s string) string {
	lines := strings.Split(s, "\n")
	for i := range lines {
		lines[i] = Clean(strings.ReplaceAll(lines[i], "\t", "    "))
	}
	return strings.Join(lines, "\n")
}

// Age formats a duration in one unit, rounded down, such as 5m.
func Age(d time.Duration) string {
	switch {
	case d < time.Minute:
		return fmt.Sprintf("%ds", max(d, 0)/time.Second)
	case d < time.Hour:
		return fmt.Sprintf("%dm", d/time.Minute)
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh", d/time.Hour)
	}
	return fmt.Sprintf("%dd", d/(24*time.Hour))
}

// Span formats a duration in two units, rounded, such as 1h30m.
func Span(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d < time.Second:
		return "0s"
	case d < time.Hour-time.Second/2:
		d = d.Round(time.Second)
		return units(d/time.Minute, "m", d%time.Minute/time.Second, "s")
	case d < 2*day-time.Minute/2:
		d = d.Round(time.Minute)
		return units(d/time.Hour, "h", d%time.Hour/time.Minute, "m")
	}
	d = d.Round(time.Hour)
	return units(d/day, "d", d%day/time.Hour, "h")
}

// units formats a duration in two units, without a unit that is zero.
func units(great time.Duration, greatUnit string, small time.Duration, smallUnit string) string {
	switch {
	case great == 0:
		return fmt.Sprintf("%d%s", small, smallUnit)
	case small == 0:
		return fmt.Sprintf("%d%s", great, greatUnit)
	}
	return fmt.Sprintf("%d%s%d%s", great, greatUnit, small, smallUnit)
}

// In formats a time in the future.
func In(d time.Duration) string {
	if d <= 0 {
		return "now"
	}
	return "in " + Span(d)
}

// Ago formats a time in the past.
func Ago(t time.Time) string {
	if t.IsZero() {
		return "never"
	}
	d := time.Since(t)
	if d < time.Second {
		return "now"
	}
	return Age(d) + " ago"
}

// Precise formats a short duration with three significant digits, such as 1.23ms.
func Precise(d time.Duration) string {
	for unit := time.Duration(1000); ; unit *= 10 {
		if d < unit {
			return d.Round(unit / 1000).String()
		}
	}
}

// Bytes formats a number of bytes.
func Bytes(n uint64) string {
	const unit = 1024
	if n < unit {
		return fmt.Sprintf("%dB", n)
	}
	f, i := float64(n), 0
	for f >= unit && i < len("KMGTPE") {
		f /= unit
		i++
	}
	return fmt.Sprintf("%.1f%ciB", f, "KMGTPE"[i-1])
}

// Count formats a number with its noun.
func Count(n int, noun string) string { return listing.Count(n, noun) }
