// SPDX-License-Identifier: Apache-2.0

// Package proxyenv keeps the passwords in HTTPS_PROXY and HTTP_PROXY out of errors and logs. It opens no connection.
package proxyenv

import (
	"os"
	"regexp"
	"strings"
)

// unreachable replaces a misread proxy. Requests then still fail, and do not bypass the proxy.
const unreachable = "http://percent-encode-the-proxy-password.invalid"

var scheme = regexp.MustCompile(`^(?i:https?|socks5h?)://`)

// Misread reports whether the credentials in a proxy's URL have a character that ends the host part of a URL. A parser
// then takes a part of them for the host and port, and these get into errors and DNS queries.
func Misread(value string) bool {
	value = scheme.ReplaceAllString(value, "")
	end := strings.LastIndex(value, "@")
	return end >= 0 && strings.ContainsAny(value[:end], "/?#")
}

// Sanitize replaces each misread proxy in the environment of this process by one that does not exist, and returns a
// warning for each. Call it before the first request, because net/http reads the environment only once.
func Sanitize() (warnings []string) {
	for _, name := range []string{"HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy"} {
		if Misread(os.Getenv(name)) {
			_ = os.Setenv(name, unreachable) // the name and the value are valid
			warnings = append(warnings, name+" cannot be used: percent-encode its user name and password")
		}
	}
	return warnings
}
