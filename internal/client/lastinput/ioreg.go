// SPDX-License-Identifier: Apache-2.0

package lastinput

import (
	"bytes"
	"strconv"
	"time"
)

// parseHIDIdleTime finds the time since the last input in the output of macOS's ioreg, which gives it in nanoseconds.
func parseHIDIdleTime(listing []byte) (age time.Duration, ok bool) {
	_, rest, _ := bytes.Cut(listing, []byte(`"HIDIdleTime" = `))
	number, _, isWholeLine := bytes.Cut(rest, []byte("\n"))

	nanoseconds, err := strconv.ParseUint(string(bytes.TrimSpace(number)), 10, 63)
	if err != nil || !isWholeLine {
		return 0, false
	}
	return time.Duration(nanoseconds), true
}
