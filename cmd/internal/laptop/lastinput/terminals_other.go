// SPDX-License-Identifier: Apache-2.0

package lastinput

import "time"

// AtTerminals returns the time since the last input at any of this user's terminals. False: there is none.
func AtTerminals() (age time.Duration, ok bool) { return 0, false }
