// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/curfew-proxy/curfew/agent/config"
)

// This file reads times and durations on the command line, so that all flags take the same forms.

// ExtendDurations makes each duration flag of cmd and its subcommands take the forms of the configuration, such as 7d.
func ExtendDurations(cmd *cobra.Command) {
	extend := func(f *pflag.Flag) {
		if f.Value.Type() == "duration" {
			f.Value = duration{f.Value}
			f.DefValue = f.Value.String()
		}
	}
	cmd.Flags().VisitAll(extend)
	cmd.PersistentFlags().VisitAll(extend)
	for _, sub := range cmd.Commands() {
		ExtendDurations(sub)
	}
}

// duration wraps the value of a duration flag.
type duration struct{ pflag.Value }

func (v duration) Set(text string) error {
	d, err := config.ParseDuration(text)
	if err != nil {
		return err
	}
	return v.Value.Set(d.String())
}

// String writes zero as 0, which the help does not show as a default.
func (v duration) String() string {
	if text := v.Value.String(); text != "0s" {
		return text
	}
	return "0"
}

// SinceHelp describes the forms of Since for a help text.
const SinceHelp = `--since accepts a duration before now (90m, 7d, 1w), a local date and time
(2026-03-01, "2026-03-01 10:00"), a time today (10:00), today, yesterday, or
RFC 3339.`

// Since reads the start of a period: see SinceHelp. Times without a zone are in the zone of now. 1h, -1h and "1h ago"
// are the same. The error does not repeat the text.
func Since(text string, now time.Time) (time.Time, error) {
	text = strings.Join(strings.Fields(text), " ")
	span := strings.TrimPrefix(strings.TrimSuffix(text, " ago"), "-")
	if days, found := strings.CutSuffix(span, "d"); found {
		if n, err := strconv.ParseUint(days, 10, 31); err == nil { // this may be longer than a time.Duration
			return now.AddDate(0, 0, -int(n)), nil
		}
	}
	if d, err := config.ParseDuration(span); err == nil {
		return now.Add(-d.Abs()), nil
	}
	today := now.Format(time.DateOnly)
	text = strings.NewReplacer(
		"NOW", now.Format(time.RFC3339Nano), "TODAY", today, "YESTERDAY", now.AddDate(0, 0, -1).Format(time.DateOnly),
		"TOMORROW", now.AddDate(0, 0, 1).Format(time.DateOnly), " UTC", "Z", "/", "-",
	).Replace(strings.ToUpper(text))
	for _, text := range []string{text, today + " " + text} {
		if t, ok := parseDate(text, now.Location()); ok {
			return t, nil
		}
	}
	return time.Time{}, errors.New(`expected a duration such as 90m or 7d, yesterday, "tomorrow 9:00", ` +
		`or a date with the year first, such as 2026-03-01 or "2026-03-01 10:00"`)
}

func parseDate(text string, local *time.Location) (time.Time, bool) {
	text = strings.Replace(text, "T", " ", 1)
	for _, clock := range []string{"", " 15:04", " 15:04:05"} {
		for _, zone := range []string{"", "Z07:00", "Z0700", " Z07:00", " Z0700"} {
			if clock == "" && zone != "" { // 2026-03-01-10:00 is not midnight in another zone
				break
			}
			if t, err := time.ParseInLocation("2006-1-2"+clock+zone, text, local); err == nil {
				return t, true
			}
		}
	}
	return time.Time{}, false
}
