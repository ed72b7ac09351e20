// SPDX-License-Identifier: Apache-2.0

package audit

import "slices"

// maxGroupBytes limits the groups in the record of a sign-in, as JSON. It is enough for 50 UUIDs.
const maxGroupBytes = 2048

// recordedGroups returns the first groups that fit into a record, or nil, and the number of the others.
func recordedGroups(groups []string) (first *[]string, leftOut int) {
	n := 0
	size := 0
	for ; n < len(groups); n++ {
		size += escapedSize(groups[n]) + len(`"",`)
		if size > maxGroupBytes {
			break
		}
	}

	if n == 0 {
		return nil, len(groups)
	}
	return new(slices.Clone(groups[:n])), len(groups) - n
}
