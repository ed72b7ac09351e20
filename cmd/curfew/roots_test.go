// SPDX-License-Identifier: Apache-2.0

package main

import (
	"runtime/debug"
	"slices"
	"strings"
	"testing"
)

// The setting only has an effect on macOS and Windows, so this test checks that the program is built with it.
func TestSSLCertFileKeepsTheSystemsRoots(t *testing.T) {
	info, _ := debug.ReadBuildInfo()
	keepsRoots := func(s debug.BuildSetting) bool {
		return s.Key == "DefaultGODEBUG" && slices.Contains(strings.Split(s.Value, ","), "x509sslcertoverrideplatform=0")
	}
	if !slices.ContainsFunc(info.Settings, keepsRoots) {
		t.Errorf("the build settings are %v", info.Settings)
	}
}
