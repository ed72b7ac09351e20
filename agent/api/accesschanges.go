// SPDX-License-Identifier: Apache-2.0

package api

// AccessChanges describes who would gain or lose access to new connections after a reload, as seen by one node right
// now.
type AccessChanges struct {
	SignedIn int            `json:"signed_in"`         // the number of users with a live session
	List     []AccessChange `json:"list,omitempty"`    // up to 1,000 entries
	Omitted  int            `json:"omitted,omitempty"` // the number of entries left out of List
	// Unchecked lists the services whose check timed out. Some of their users may be missing from List.
	Unchecked []string `json:"unchecked_services,omitempty"`
}

// AccessChange groups the users whose access to a service, or to one of its accounts, changes in the same way.
type AccessChange struct {
	Service string `json:"service"`
	Account string `json:"account,omitempty"`
	// Right is set instead of Service and Account for the `admins` and `grants` sections, such as `role kill`, `give
	// prod`, or `take prod`.
	Right string `json:"right,omitempty"`
	// Before and After are `allowed`, `refused`, or `unknown` if access depends on the address or the request. The
	// user's session with the most access decides. If both are `unknown`, the service's rules changed but the effect
	// can't be determined.
	Before string           `json:"before"`
	After  string           `json:"after"`
	Count  int              `json:"count"`
	People []AffectedPerson `json:"people"` // the first 100 by name, or 3 once the whole list reaches 10,000
}

// AffectedPerson is a user in an AccessChange.
type AffectedPerson struct {
	User    string `json:"user"` // the display name
	Issuer  string `json:"issuer"`
	Subject string `json:"subject"`
}
