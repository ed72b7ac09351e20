// SPDX-License-Identifier: Apache-2.0

package config

import "github.com/curfew-proxy/curfew/internal/util/listing"

// suggest returns the candidate that is most similar to a misspelt word, or "".
func suggest(have string, candidates []string) string {
	best, least := "", len(have)/3+2 // with more mistakes it is another word
	for _, c := range candidates {
		if d := listing.Distance(have, c); d < least {
			best, least = c, d
		}
	}
	return best
}
