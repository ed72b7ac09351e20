// SPDX-License-Identifier: Apache-2.0

package tunnelhello

import (
	"testing"
	"time"
)

func TestMarkHasOnlyACoarseAge(t *testing.T) {
	for age, want := range map[time.Duration]string{
		-time.Second:                      "curfew-watched-0",
		9999 * time.Millisecond:           "curfew-watched-0",
		time.Hour + 19*time.Second + 1234: "curfew-watched-3610",
	} {
		if got := Watched(age); got != want || !IsProtocol(got) {
			t.Errorf("%v: %q, want the protocol %q", age, got, want)
		}
	}
}

func FuzzMarkNamesNoInputInTheFuture(f *testing.F) {
	for _, number := range []string{"", "0", "-10", "+10", "4294967295", "9223372037", "1e3"} {
		f.Add(watchedPrefix + number)
	}

	f.Fuzz(func(t *testing.T, protocol string) {
		if age, ok := ParseWatched(protocol); ok && age < 0 {
			t.Errorf("%q: %v", protocol, age)
		}
	})
}
