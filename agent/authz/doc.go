// SPDX-License-Identifier: Apache-2.0

// Package authz decides which identity may reach a service, by CEL expressions that the operator writes (the language:
// https://cel.dev, the variables: docs/reference/policy.md) and by outside policy engines (package opa).
//
// Access is denied in case of doubt: a service without a policy, an expression that fails or costs too much, an engine that does not
// answer. The expressions do no I/O and keep no state. Authorizer puts them to use.
//
// A decision also holds while a connection is open:
//
//	watch.go      what is remembered about one session at one service
//	review.go     when reviews happen
//	deadline.go   gives each connection and request its end
//	lookahead.go  finds the time at which a rule turns false
//	forecast.go   keeps that result for a while
//	permit.go     what policy engines have allowed, and until when
//	askagain.go   asks them again
//	adopt.go      carries their permissions through an upgrade
//
// certificates.go decides which accounts an SSH connection can be using, from the records in issued.go.
//
// hours.go finds out when a service that is closed now opens again.
//
// People can have grants for a time:
//
//	grants.go        the variable that rules read
//	neededgrants.go  which grant a user lacks, and which one a connection uses
//	grantreview.go   applies a new grant or a revocation to all that is open
//
// Operators can ask what would happen. A second Authorizer then decides, with the same code and without any effect:
//
//	shadow.go      makes that Authorizer
//	explain.go     what a new connection would get
//	checklist.go   lists the conditions behind that
//	conditions.go  splits a rule into its conditions
//	sweep.go       what a new policy ends, or would end
package authz
