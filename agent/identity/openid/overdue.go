// SPDX-License-Identifier: Apache-2.0

package openid

import "time"

// OverdueAfter returns the age from which a confirmation is late. A refresh and its way to this node take some time.
func (r Revalidation) OverdueAfter() time.Duration {
	if r.Grace == 0 {
		return 2 * r.Every
	}
	return r.Every + min(r.Grace/4, r.Every/10+10*time.Second)
}
