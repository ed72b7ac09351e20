// SPDX-License-Identifier: Apache-2.0

package config

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// durationPart matches one number with its unit.
var durationPart = lazy.Regexp(`^([0-9.]+) *(\pL+) *`)

// units has the units of durations. M is not one: it could mean minutes or months.
var units = func() map[string]time.Duration {
	all := map[string]time.Duration{}
	for unit, names := range map[time.Duration]string{
		time.Millisecond:   "ms",
		time.Second:        "s sec secs second seconds",
		time.Minute:        "m min mins minute minutes",
		time.Hour:          "h hr hrs hour hours",
		24 * time.Hour:     "d day days",
		7 * 24 * time.Hour: "w week weeks",
	} {
		for name := range strings.FieldsSeq(names) {
			all[name] = unit
		}
	}
	return all
}()

// ParseDuration is time.ParseDuration with days of 24 hours, weeks, spaces and units in words: 7d, 1w, 1d 12h,
// 90 minutes. The error says how to correct the text, and does not repeat it.
func ParseDuration(text string) (time.Duration, error) {
	text = strings.TrimSpace(text)
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	if _, err := strconv.ParseFloat(text, 64); err == nil {
		return 0, fmt.Errorf("the unit is missing; did you mean %ss or %sm?", text, text)
	}
	errForm := errors.New("use numbers with the units ms, s, m, h, d, or w")
	rest, negative := strings.CutPrefix(text, "-")
	var sum float64
	for more := true; more; more = rest != "" {
		part := durationPart().FindStringSubmatch(rest)
		if part == nil {
			return 0, errForm
		}
		n, err := strconv.ParseFloat(part[1], 64)
		unit := units[strings.ToLower(part[2])]
		if err != nil || unit == 0 || part[2] == "M" {
			return 0, errForm
		}
		sum, rest = sum+math.Round(n*float64(unit)), rest[len(part[0]):]
	}
	if sum >= math.MaxInt64 {
		return 0, errors.New("it must be shorter than 292 years")
	}
	if negative {
		sum = -sum
	}
	return time.Duration(sum), nil
}
