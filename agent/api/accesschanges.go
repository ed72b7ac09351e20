// SPDX-License-Identifier: Apache-2.0

package api

// AccessChanges says for whom a reload would change the answer to a new connection, at one node and at this moment.
type AccessChanges struct {
	SignedIn int            `json:"signed_in"`         // the number of people with a live session
	List     []AccessChange `json:"list,omitempty"`    // up to 1,000
	Omitted  int            `json:"omitted,omitempty"` // further entries
	// Unchecked names the services for which the time has run out. List may lack people for them.
	Unchecked []string `json:"unchecked_services,omitempty"`
}

// AccessChange has the people whose access to a service, or to one of its accounts, changes in the same way.
type AccessChange struct {
	Service string `json:"service"`
	Account string `json:"account,omitempty"`
	// Right takes the place of both for the sections `admins` and `grants`, as in `role kill`, `give prod` or `take prod`.
	Right string `json:"right,omitempty"`
	// Before and After are `allowed`, `refused`, or `unknown` if it depends on the address or the request. The best of
	// a person's sessions counts. If both are `unknown`, the service's rules have changed, and the effect is not known.
	Before string           `json:"before"`
	After  string           `json:"after"`
	Count  int              `json:"count"`
	People []AffectedPerson `json:"people"` // the first 100 by name; 3 once the whole list has 10,000
}

// AffectedPerson is a person in an AccessChange.
type AffectedPerson struct {
	User    string `json:"user"` // as lists show the name
	Issuer  string `json:"issuer"`
	Subject string `json:"subject"`
}
