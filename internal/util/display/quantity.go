// SPDX-License-Identifier: Apache-2.0

package display

import (
	"fmt"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/listing"
)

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

// Took formats the time that a kill took, such as 14 ms or 1.2 s.
func Took(d time.Duration) string {
	if ms := d.Round(time.Millisecond).Milliseconds(); ms < 1000 {
		return fmt.Sprintf("%d ms", max(ms, 1))
	}
	return fmt.Sprintf("%.1f s", d.Seconds())
}

// Milliseconds formats a duration such as 0.25 ms or 140 ms.
func Milliseconds(d time.Duration) string {
	if d < 10*time.Millisecond {
		return fmt.Sprintf("%.2f ms", d.Seconds()*1000)
	}
	return fmt.Sprintf("%.0f ms", d.Seconds()*1000)
}

// Setting formats a duration as in the configuration: 1h10m.
func Setting(d time.Duration) string {
	text := d.String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}

// Countdown formats the time until a session or access expires, such as 10 min. It matches the warning bar's script.
func Countdown(d time.Duration) string {
	switch s := int(max(0, d).Round(time.Second) / time.Second); {
	case s < 60:
		return fmt.Sprintf("%d s", s)
	case s < 3600:
		return fmt.Sprintf("%d min", s/60)
	default:
		return fmt.Sprintf("%d h %d min", s/3600, s%3600/60)
	}
}

// More formats the time that is left, such as 3 more hours. Unlike a time of day, it needs no time zone.
func More(d time.Duration) string {
	if d < 2*time.Hour {
		return listing.Count(max(int(d.Round(time.Minute).Minutes()), 1), "more minute")
	}
	return listing.Count(int(d.Round(time.Hour).Hours()), "more hour")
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
