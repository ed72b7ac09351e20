// SPDX-License-Identifier: Apache-2.0

package jose

import (
	"fmt"
	"maps"
	"strconv"
	"time"
)

// CheckTimesUntil is CheckTimes for tokens that need no claim exp. One without it expires lifetime after its iat.
func (c Claims) CheckTimesUntil(now time.Time, lifetime time.Duration) (issued, expires time.Time, err error) {
	issued, err = c.Instant("iat")
	if _, has := c["exp"]; has || err != nil || issued.IsZero() {
		return c.CheckTimes(now)
	}
	if age := now.Sub(issued); age >= lifetime {
		return issued, issued.Add(lifetime),
			fmt.Errorf("was issued %s ago, and the limit is %s", age.Round(time.Second), lifetime)
	}
	c = maps.Clone(c)
	c["exp"] = strconv.AppendInt(nil, issued.Add(lifetime).Unix(), 10)
	return c.CheckTimes(now)
}
