// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package saml tests sign-in and logout with a real SAML provider.
package saml

import (
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
