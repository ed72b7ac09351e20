// SPDX-License-Identifier: Apache-2.0

package api

// Headers of the operators' API.
const (
	// HeaderTotal has the length of a whole list, if a response has only its first items.
	HeaderTotal = "Curfew-Total"
	// HeaderActive is 1 in the requests that a person causes. They keep the person's session from going idle.
	HeaderActive = "X-Curfew-Active"
)
