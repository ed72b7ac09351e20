// SPDX-License-Identifier: Apache-2.0

package api

// Headers of the admin API.
const (
	// HeaderTotal is the full length of a list when the response contains only its first items.
	HeaderTotal = "Curfew-Total"
	// HeaderActive is 1 in requests triggered by a user. These requests keep the user's session from going idle.
	HeaderActive = "X-Curfew-Active"
)
