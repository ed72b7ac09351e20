// SPDX-License-Identifier: Apache-2.0

package dialer

import (
	"strings"
	"testing"
)

func TestChoiceOfTheProxy(t *testing.T) {
	for variables, want := range map[string]string{
		"":                                     "",
		"HTTPS_PROXY=p:3128":                   "http://p:3128",
		"https_proxy=https://p/":               "https://p:443/",
		"HTTPS_PROXY=q https_proxy=socks5://p": "socks5://p:1080",
		"HTTPS_PROXY=p NO_PROXY=other.test":    "http://p:80",
		"HTTPS_PROXY=p no_proxy=a,.test":       "",
		"https_proxy=% NO_PROXY=agent.test":    "",
	} {
		for v := range strings.FieldsSeq("HTTPS_PROXY= https_proxy= NO_PROXY= no_proxy= " + variables) {
			name, value, _ := strings.Cut(v, "=")
			t.Setenv(name, value)
		}
		via, err := proxyFor("agent.test:8443")
		if err != nil || (via == nil) != (want == "") || via != nil && via.String() != want {
			t.Errorf("%s: %v, %v, want %q", variables, via, err, want)
		}
	}
}

// Errors name the proxy's host, so no part of a password may pass for it.
func TestPasswordIsNeverTakenForTheProxy(t *testing.T) {
	t.Setenv("NO_PROXY", "other.test")

	for _, password := range []string{"4711#x", "4711?x", "4711/x", "4711/?x", "x@4711#x", "4711%", "4711 x"} {
		t.Setenv("https_proxy", "http://bob:"+password+"@p:3128")
		t.Setenv("HTTPS_PROXY", "")

		if via, err := proxyFor("agent.test:8443"); err == nil || strings.Contains(err.Error(), "4711") {
			t.Errorf("%s: %v, %v", password, via, err)
		}
	}
}
