// SPDX-License-Identifier: Apache-2.0

//go:build linux

package fakekill

import (
	"maps"
	"slices"
	"time"
)

// Providers is the revocation.Providers of a cluster whose nodes have the same issuers. It has the timeout of each.
type Providers map[string]time.Duration

func (p Providers) Timeout(_, issuer string) time.Duration { return p[issuer] }
func (p Providers) Timeouts() []time.Duration              { return slices.Collect(maps.Values(p)) }
func (Providers) Retired(_, _ string) bool                 { return false }
