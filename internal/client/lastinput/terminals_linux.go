// SPDX-License-Identifier: Apache-2.0

package lastinput

import (
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// AtTerminals returns the time since the last input at any of this user's terminals, as w(1) sees it: since a program
// last read from one. The age can be up to 8 seconds too high. False: no terminal of this user has had input.
func AtTerminals() (age time.Duration, ok bool) {
	// Serial lines are left out, because devices write to them. So is ptmx, from which terminals read the output.
	var terminals []string
	for _, pattern := range []string{"/dev/pts/[0-9]*", "/dev/tty[1-9]*"} {
		found, _ := filepath.Glob(pattern) // fails only for a bad pattern
		terminals = append(terminals, found...)
	}
	return sinceLastRead(terminals, os.Getuid(), time.Now())
}

// sinceLastRead returns the age of the newest input at those terminals that belong to a user.
func sinceLastRead(terminals []string, uid int, now time.Time) (age time.Duration, ok bool) {
	for _, terminal := range terminals {
		var status unix.Stat_t
		if err := unix.Stat(terminal, &status); err != nil || int(status.Uid) != uid {
			continue
		}
		read := time.Unix(status.Atim.Unix())
		changed := time.Unix(status.Ctim.Unix())

		// A new terminal has the time of its creation, and scripts create terminals too.
		if !read.After(changed) {
			continue
		}
		if read.Sub(now) > maxAhead {
			continue
		}

		if since := max(0, now.Sub(read)); !ok || since < age {
			age = since
			ok = true
		}
	}
	return age, ok
}
