// SPDX-License-Identifier: Apache-2.0

// Package authz decides which identities may reach a service, using CEL expressions written by the administrator and
// external policy engines (package opa). See https://cel.dev for the language and docs/reference/policy.md for the
// variables.
//
// It fails closed: access is denied if a service has no policy, an expression fails or is too expensive, or an engine
// doesn't respond. Expressions do no I/O and keep no state. Authorizer evaluates them.
//
// A decision is also enforced while a connection is open:
//
//	watch.go      what is remembered about one session at one service
//	review.go     when reviews happen
//	deadline.go   sets the deadline of each connection and request
//	lookahead.go  finds the time at which a rule turns false
//	forecast.go   caches that result
//	permit.go     what policy engines have allowed, and until when
//	askagain.go   queries the engines again
//	adopt.go      carries their permissions through an upgrade
//
// certificates.go decides which accounts an SSH connection can be using, based on the records in issued.go.
//
// hours.go determines when a closed service will reopen.
//
// Users can hold temporary grants:
//
//	grants.go        the variable that rules read
//	neededgrants.go  which grant a user lacks, and which one a connection uses
//	grantreview.go   applies a new grant or a revocation to everything that's open
//
// Administrators can ask what would happen. A second Authorizer then runs the same code without side effects:
//
//	shadow.go      creates that Authorizer
//	explain.go     what a new connection would get
//	checklist.go   lists the conditions behind that result
//	conditions.go  splits a rule into its conditions
//	sweep.go       what a new policy terminates or would terminate
//
// A rule about requests is evaluated twice: once for the connection, which is only refused if the result is definitely
// false, and again for each request.
package authz
