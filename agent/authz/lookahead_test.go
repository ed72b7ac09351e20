// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

func TestTheMomentAtWhichARuleTurnsFalse(t *testing.T) {
	now := time.Date(2030, 3, 30, 16, 59, 7, 123456, time.UTC) // Berlin's clocks go forward in the next night
	user := &session.Session{Identity: session.Identity{Subject: "bob", AuthTime: now.Truncate(time.Second)}}

	for rule, want := range map[string]string{
		`true`: "",
		`now < timestamp("2031-01-01T00:00:00Z")`: "",
		`now.getHours("Europe/Berlin") < 18`:      "03-30 17:00:00",
		`now.getHours("Europe/Berlin") != 8`:      "03-31 06:00:00",
		`now.getDayOfWeek("Asia/Kathmandu") != 0`: "03-30 18:15:00",
		`.now.getMinutes() != 5`:                  "03-30 17:05:00",
		`now.getSeconds() != 20`:                  "03-30 16:59:20",
		`int(now) % 10 != 9`:                      "03-30 16:59:09",

		`now - identity.auth_time < duration("8h")`:            "03-31 00:59:07",
		`now <= timestamp("2030-03-30T17:00:30Z")`:             "03-30 17:00:30.001",
		`now.getHours() < 17 || now.getHours("Nowhere") < 99`:  "03-30 17:00:00",
		`now < timestamp({"bob": "2030-03-30T20:00:01Z"}.bob)`: "03-30 20:00:01",

		`now <= timestamp("2030-03-30T22:00:10Z") || now >= timestamp("2030-03-30T22:00:11Z")`: "03-30 22:00:10.001",
	} {
		p, err := Compile(rule)
		if err != nil {
			t.Fatal(err)
		}

		got := ""
		if end := p.AllowsUntil(Input{Session: user, Now: now}, now.Add(24*time.Hour)); !end.IsZero() {
			got = end.Format("01-02 15:04:05.999999")
		}
		if got != want {
			t.Errorf("%s: until %q, want %q", rule, got, want)
		}
	}
}

// CEL itself is the judge: it loads a zone that is no constant.
func TestLoadedZonesGiveTheSameFields(t *testing.T) {
	user := &session.Session{Identity: session.Identity{Name: "America/St_Johns"}}
	for function := range calendarFields {
		p, err := Compile(fmt.Sprintf(`now.%s("America/St_Johns") == now.%[1]s(identity.name)`, function))
		if err != nil {
			t.Fatal(err)
		}

		for i := range 30 {
			now := time.Unix(1_893_456_000+int64(i)*1_234_567, int64(i)*33_000_000)
			if same, err := p.Allow(Input{Session: user, Now: now}); !same {
				t.Errorf("%s differs at %v: %v", function, now, err)
			}
		}
	}
}

func TestUnknownTimeZones(t *testing.T) {
	got := UnknownTimeZones(`now.getHours("Europe/Berln") < now.getHours("+01:00") || now.getDate("UTC+1:00") == 1 ||
		[1].all(d, now.getDayOfWeek("CEST") != d) || now.getHours("Europe/Berlin") == now.getHours(identity.name)`)
	if want := []string{"CEST", "Europe/Berln", "UTC+1:00"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}
