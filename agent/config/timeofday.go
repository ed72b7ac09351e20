// SPDX-License-Identifier: Apache-2.0

package config

import (
	"errors"
	"fmt"
	"time"
	_ "time/tzdata" // the proxy process cannot read the files of the host
)

// NextEnd returns the first time after now at which sessions end in any case. It is zero without EndsAt. On a day without that time,
// because the clocks go forward, it is an hour later.
func (s *Sessions) NextEnd(now time.Time) time.Time {
	clock, zone, err := s.timeOfDay()
	if err != nil || s.EndsAt == "" {
		return time.Time{}
	}
	year, month, day := now.In(zone).Date()
	for ; ; day++ {
		if at := time.Date(year, month, day, clock.Hour(), clock.Minute(), 0, 0, zone); at.After(now) {
			return at
		}
	}
}

func (s *Sessions) timeOfDay() (clock time.Time, zone *time.Location, err error) {
	if clock, err = time.Parse("15:04", s.EndsAt); err != nil {
		return clock, nil, fmt.Errorf("%q is not a valid time; use a time such as 19:00", s.EndsAt)
	}
	if zone, err = time.LoadLocation(s.TimeZone); err != nil || s.TimeZone == "" || s.TimeZone == "Local" {
		return clock, nil, errTimeZone
	}
	return clock, zone, nil
}

var errTimeZone = errors.New("the time requires a time zone")

func (d *document) checkSessions(s *Sessions) {
	if s.MaxAuthAge != 0 && s.MaxAuthAge < leastMaxAge {
		d.wrong("sessions.max_auth_age", fmt.Sprintf("%s is too short", s.MaxAuthAge),
			fmt.Sprintf("use at least %s, or 0s for no limit", leastMaxAge))
	}

	const example = `for example, use ends_at: "19:00" and time_zone: Europe/Berlin`
	_, _, err := s.timeOfDay()
	switch {
	case s.EndsAt == "" && s.TimeZone != "":
		d.wrongKey("sessions.time_zone", "the time zone has no effect without ends_at", example)
	case s.EndsAt == "" || err == nil:
	case errors.Is(err, errTimeZone) && s.TimeZone != "":
		d.wrong("sessions.time_zone", fmt.Sprintf("%q is not a valid time zone", s.TimeZone), "use UTC or a region and "+
			"city, such as Europe/Berlin")
	default:
		d.wrongKey("sessions.ends_at", err.Error(), example)
	}
}
