// SPDX-License-Identifier: Apache-2.0

package proxyenv

import (
	"os"
	"slices"
	"testing"
)

func TestSanitizeReplacesOnlyMisreadProxies(t *testing.T) {
	for value, misread := range map[string]bool{
		"":                           false,
		"http://p:3128/":             false,
		"SOCKS5://bob:a%23b@p:1080/": false,
		"bob:a@b@p:3128":             false,
		"http://bob:123#b@p:3128":    true,
		"http://bob:a@b?c@p:3128":    true,
		"bob:123/b@p:3128":           true,
	} {
		t.Setenv("https_proxy", value)
		Sanitize()

		if got := os.Getenv("https_proxy"); (got != value) != misread {
			t.Errorf("%q becomes %q", value, got)
		}
	}
}

func TestSanitizeWarnsOfMissingPercentEncoding(t *testing.T) {
	const warning = "can't use https_proxy: percent-encode its username and password"
	for value, want := range map[string]bool{
		"":                          false,
		"http://bob:a%25%20@p:3128": false,
		"bob:a@b!@p:3128":           false,
		"http://bob:100%@p:3128":    true,
		"http://bob:a b@p:3128":     true,
		"bob:a%zz@p:3128":           true,
		"http://bob:1#b@p:3128":     true,
	} {
		t.Setenv("https_proxy", value)
		if got := Sanitize(); slices.Contains(got, warning) != want {
			t.Errorf("%q gives %q", value, got)
		}
	}
}
