// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package lastinput

import "time"

// AtTerminals returns false: only Linux says when a terminal had input. macOS moves a terminal's access time with each
// attempt to read, so a program that polls its terminal would look like a person.
func AtTerminals() (age time.Duration, ok bool) { return 0, false }
