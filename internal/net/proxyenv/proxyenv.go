// SPDX-License-Identifier: Apache-2.0

// Package proxyenv keeps the passwords in HTTPS_PROXY and HTTP_PROXY out of errors and logs. It doesn't open
// connections.
package proxyenv

import (
	"net/url"
	"os"
	"strings"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// unreachable replaces a misread proxy. Requests then still fail, and do not bypass the proxy.
const unreachable = "http://percent-encode-the-proxy-password.invalid"

var scheme = lazy.Regexp(`^(?i:https?|socks5h?)://`)

// Misread reports whether the credentials in a proxy's URL have a character that ends the host part of a URL. A parser
// then takes a part of them for the host and port, and these get into errors and DNS queries.
func Misread(value string) bool {
	value = scheme().ReplaceAllString(value, "")
	end := strings.LastIndex(value, "@")
	return end >= 0 && strings.ContainsAny(value[:end], "/?#")
}

// malformed reports whether a parser refuses the credentials in a proxy's URL, such as for a bare % or a space.
func malformed(value string) bool {
	value = scheme().ReplaceAllString(value, "")
	credentials := value[:strings.LastIndex(value, "@")+1]
	_, err := url.Parse("http://" + credentials + "host")
	return err != nil
}

// Sanitize returns a warning for each proxy in the environment of this process whose credentials lack percent-encoding.
// It replaces a misread proxy by one that does not exist. The others leak nothing and stay: net/http ignores most of
// them, and an agent may rely on that. Call it before the first request, because net/http reads the environment once.
func Sanitize() (warnings []string) {
	for _, name := range []string{"HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy"} {
		value := os.Getenv(name)
		if Misread(value) {
			_ = os.Setenv(name, unreachable) // the name and the value are valid
		}

		if Misread(value) || malformed(value) {
			warnings = append(warnings, "can't use "+name+": percent-encode its username and password")
		}
	}
	return warnings
}
