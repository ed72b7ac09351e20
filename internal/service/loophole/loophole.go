// SPDX-License-Identifier: Apache-2.0

// Package loophole lists the ways that users can bypass a rule. Package authz detects them, and package config rejects
// them.
package loophole

// Kind is a way past a rule.
type Kind int

// Values of Kind.
const (
	None Kind = iota
	// ExcludesGroup means that a user can pass by signing in without groups.
	ExcludesGroup
	// EditableName means that a user can pass by changing a name at the provider.
	EditableName
	// Anybody means that a stranger can pass by registering at the provider.
	Anybody
	// AnyIssuer means that one provider's users can pass with the groups or subjects meant for another's.
	AnyIssuer
)

// Provider is what a rule's safety depends on at one identity provider.
type Provider struct {
	Issuer string
	// HasScopes is true for OpenID Connect, where users can remove scopes from the sign-in link.
	HasScopes bool
	// IsPublic means that anybody can register.
	IsPublic bool
}
