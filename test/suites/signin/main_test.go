// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package signin tests sign-in, revalidation and logout with real OpenID providers.
package signin

import (
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
