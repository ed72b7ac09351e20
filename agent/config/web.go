// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"net/url"
	"strings"
)

// checkWebApplication checks the settings that only services with ProtocolHTTP have, and those that they cannot have.
func (d *document) checkWebApplication(key string, s *Service) {
	isWeb := s.Protocol == ProtocolHTTP
	switch {
	case isWeb && s.Host == "" && s.Kubernetes == nil:
		d.wrongKey(key+".protocol", "a web application requires a host name", "for example, add host: "+s.Name+
			".example.com")
	case !isWeb && s.Host != "":
		d.wrongKey(key+".host", "only web applications have a host name", "set protocol: http, or delete the line")
	case !isWeb && s.IdentityToken:
		d.wrongKey(key+".identity_token", "only web applications receive tokens", "set protocol: http, or delete the line")
	case !isWeb && len(s.TrustedOrigins) > 0:
		d.wrongKey(key+".trusted_origins", "only web applications have trusted origins", "set protocol: http, or delete the line")
	case isWeb && strings.ContainsAny(s.Host, ":/* "):
		d.wrong(key+".host", fmt.Sprintf("%q is not a valid host name", s.Host), "write it as it appears in the URL, "+
			"without https:// or the port")
	case isWeb && len(s.PlainListen) > 0:
		d.wrongKey(key+".plain_listen", "web applications are only served over TLS", "delete the line")
	case isWeb && len(s.ALPN) > 0:
		d.wrongKey(key+".alpn", "web applications are only served with HTTP", "delete the line")
	}
	for i, origin := range s.TrustedOrigins {
		if !isOrigin(origin) {
			d.wrong(fmt.Sprintf("%s.trusted_origins[%d]", key, i), fmt.Sprintf("%q is not a valid origin", origin),
				"use https:// and the host name, without a path or port 443")
		}
	}
}

// checkHosts requires a host name of its own for each web application. Browsers share the cookies of a host name, whatever the port is.
func (d *document) checkHosts(c *Config) {
	const hint = "give each web application its own host name, because browsers share cookies across a host name"
	taken := map[string]string{}
	if u, err := url.Parse(c.URL); err == nil {
		taken[strings.ToLower(u.Hostname())] = "the sign-in pages"
	}
	for i, s := range c.Services {
		if s.Host == "" {
			continue
		}
		if by, found := taken[s.Host]; found {
			d.wrong(fmt.Sprintf("services[%d].host", i), fmt.Sprintf("%s is already used by %s", s.Host, by), hint)
		}
		taken[s.Host] = "the " + s.Name + " service"
	}
}

// isOrigin reports whether a browser can send a text as the origin of a page with HTTPS.
func isOrigin(text string) bool {
	u, err := url.Parse(text)
	if err != nil || text != "https://"+u.Host {
		return false
	}
	return u.Hostname() != "" && !strings.Contains(u.Host, "*") && u.Port() != "443"
}
