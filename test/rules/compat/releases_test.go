// SPDX-License-Identifier: Apache-2.0

// Package compat checks the two promises of docs/guides/upgrade.md: programs written against a release keep
// working, and what a release stored opens whole. README.md says what to do when one of these tests fails.
package compat

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/released"
)

// release is a released commit.
type release string

// first has another kind of cluster than all later releases, and no audit log.
const first release = "8f2ba741928513769c85cc03375e5554f8d91125"

// releases begins with the oldest.
var releases = []release{
	first,
	"d2312dff3c20b5349bf5fe108c8ec90f2b933d4b",
	"23860a13ab32e1e8a9078173d3eb6ccae8381ec3",
	"8a8cc5f2a5486a427028428f3b227e190f9886fb",
	"3a7f41c9e7deb085ebccf10293b6f8a12a5b0625",
	"1a1e66c23711a213f218d88d7d5e2f9dec1bd5fc",
	"a223c20aeca51b09ff3d6c5d2e459c7d18b3b69a",
	"324844d4d693ec8e85dbd0ebe1b9ff50205b40ba",
	"ecb2ddc36a65536be786713f480aa655e3c8c2b6",
}

// live has the releases that run beside this tree, and that it upgrades in place.
var live = releases[len(releases)-1:]

var (
	// sinceSecond have an audit log, and today's kind of cluster identity.
	sinceSecond = releases[1:]
	// sinceThird have locks and provisioned users.
	sinceThird = releases[2:]
	// sinceFourth have members' records, accounts, connectors and lists of ends.
	sinceFourth = releases[3:]
	// sinceFifth have lists of statements, drills and real addresses.
	sinceFifth = releases[4:]
	// sinceSixth have grants, endorsements, kept names, clocks and the recorded configuration.
	sinceSixth = releases[5:]
	// sinceSeventh have Kubernetes, and clients that log in with their stored SSH accounts.
	sinceSeventh = releases[6:]
	// sinceEighth have the history of services, and notes of forgotten statements.
	sinceEighth = releases[7:]
	// sinceNinth have logins behind connectors.
	sinceNinth = releases[8:]
	// onlySeventh is the last that takes sessions which are too large for a cluster, and each address from Entra ID.
	onlySeventh = releases[6:7]
)

const (
	module = "github.com/curfew-proxy/curfew"
	tree   = "../../.."
)

// With -short, or without privileges, the tests that need no agent still run.
func TestMain(m *testing.M) {
	if kit.Short() || kit.Kernel() != nil {
		os.Exit(m.Run())
	}
	harness.Main(m)
}

func (r release) String() string { return string(r[:7]) }

// each runs a test for each release, side by side.
func each(t *testing.T, list []release, test func(*testing.T, release)) {
	t.Parallel()
	kit.WatchProduct(t)
	for _, r := range list {
		t.Run(r.String(), func(t *testing.T) {
			t.Parallel()
			test(t, r)
		})
	}
}

func (r release) source(t *testing.T) string {
	t.Helper()
	return released.Source(t, string(r))
}

func (r release) program(t *testing.T) string {
	t.Helper()
	return filepath.Join(r.source(t), "curfew")
}

var tool = released.Tool
