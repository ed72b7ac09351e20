// SPDX-License-Identifier: Apache-2.0

package lastinput

import (
	"math"
	"testing"
	"time"
)

func TestRemoteShellHasNoDesktop(t *testing.T) {
	t.Setenv("SSH_CONNECTION", "192.0.2.1 50000 192.0.2.2 22")
	if reading, err := AtDesktop(t.Context()); err != errRemoteShell {
		t.Errorf("got %v, %v", reading, err)
	}
}

func TestTicksSince(t *testing.T) {
	const day = 24 * 60 * 60 * 1000
	for _, tc := range []struct {
		name       string
		input, now uint32
		want       time.Duration
	}{
		{"now", 5000, 5000, 0},
		{"past", 5000, 6500, 1500 * time.Millisecond},
		{"past across the wrap", math.MaxUint32 - 999, 1000, 2 * time.Second},
		{"future", 5016, 5000, 0},
		{"future across the wrap", 10, math.MaxUint32 - 10, 0},
		{"more than half of the range", 5000, 5000 + 30*day, 30 * 24 * time.Hour},
	} {
		if got := ticksSince(tc.input, tc.now); got != tc.want {
			t.Errorf("%s: got %v, want %v", tc.name, got, tc.want)
		}
	}
}

// listing has the format of ioreg. It was not recorded on a Mac.
const listing = `+-o IOHIDSystem  <class IOHIDSystem, id 0x100000456, registered, matched, active, busy 0 (0 ms), retain 21>
    {
      "IOClass" = "IOHIDSystem"
      "HIDParameters" = {"HIDClickTime"=500000000,"HIDIdleTime"=1}
      "HIDIdleTimeDelta" = 7
      "HIDIdleTime" = 83250000000
      "IOProviderClass" = "IOResources"
    }
`

func TestParseHIDIdleTime(t *testing.T) {
	for text, want := range map[string]time.Duration{
		listing:                         83250 * time.Millisecond,
		"  | |   \"HIDIdleTime\" = 0\n": 0,
	} {
		if got, ok := parseHIDIdleTime([]byte(text)); !ok || got != want {
			t.Errorf("%q: got %v, %v, want %v", text, got, ok, want)
		}
	}

	for _, value := range []string{"", "\n", "83", "-1\n", "<00e1f505>\n", "18446744073709551615\n"} {
		if got, ok := parseHIDIdleTime([]byte(`"HIDIdleTime" = ` + value)); ok {
			t.Errorf("%q: got %v", value, got)
		}
	}
}

func FuzzParseHIDIdleTime(f *testing.F) {
	f.Add([]byte(listing))
	f.Fuzz(func(t *testing.T, text []byte) {
		if age, _ := parseHIDIdleTime(text); age < 0 {
			t.Errorf("the age is %v", age)
		}
	})
}
