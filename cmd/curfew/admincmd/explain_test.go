// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"testing"
	"time"
)

func TestTimeOfDayIsTheNextOne(t *testing.T) {
	now := time.Date(2030, 3, 12, 1, 17, 0, 0, time.UTC)
	for text, want := range map[string]string{
		"01:00":            "2030-03-13 01:00:00",
		"22:00":            "2030-03-12 22:00:00",
		"2030-03-12 01:00": "2030-03-12 01:00:00",
	} {
		if at, err := parseAt(text, now); err != nil || at.Format(time.DateTime) != want {
			t.Errorf("%s: got %v, %v; want %s", text, at, err, want)
		}
	}
}
