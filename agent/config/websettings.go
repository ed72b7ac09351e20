// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"maps"
	"math"
	"net"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// HeaderEncodingPercent is the value of Service.HeaderEncoding that keeps identity headers in ASCII.
const HeaderEncodingPercent = "percent"

// Limits of Service.MaxHeaderSize, in bytes.
const (
	leastHeaderSize = 2048
	mostHeaderSize  = 1 << 20
)

// checkWebSettings checks how the requests and responses of a web application are changed.
func (d *document) checkWebSettings(key string, s *Service) {
	if s.Protocol != ProtocolHTTP {
		d.refuseWebSettings(key, s)
		return
	}
	if s.PublicPort > math.MaxUint16 {
		d.wrong(key+".public_port", fmt.Sprintf("%d is not a valid port", s.PublicPort), "use a number from 1 to 65535")
	}
	if n := s.MaxHeaderSize; n > 0 && (n < leastHeaderSize || n > mostHeaderSize) {
		d.wrong(key+".max_header_size", fmt.Sprintf("%d is not a valid size", n),
			fmt.Sprintf("use %d to %d bytes", leastHeaderSize, mostHeaderSize))
	}
	for i, path := range s.IdleIgnore {
		if !strings.HasPrefix(path, "/") || strings.ContainsAny(path, "?#*") {
			d.wrong(fmt.Sprintf("%s.idle_ignore[%d]", key, i), fmt.Sprintf("%q is not a valid path", path),
				"start with /, and don't use a query or *; a path that ends in / matches everything below it")
		}
	}
	if s.PassGroups != nil {
		for i, name := range *s.PassGroups {
			if name == "" || strings.Contains(strings.TrimSuffix(name, "*"), "*") {
				d.wrong(fmt.Sprintf("%s.pass_groups[%d]", key, i), fmt.Sprintf("%q is not a valid group", name),
					"use a name, or a prefix followed by *")
			}
		}
	}
	d.checkUpstreamHost(key+".upstream_host", s.UpstreamHost)
	d.checkHeaders(key+".headers", s)
	if s.Kubernetes != nil {
		d.checkKubernetes(key, s)
	}
}

// refuseWebSettings reports the keys that have no effect on a service of another protocol.
func (d *document) refuseWebSettings(key string, s *Service) {
	for name, set := range map[string]bool{
		"public_port": s.PublicPort != 0, "idle_ignore": len(s.IdleIgnore) > 0, "warning_bar": s.WarningBar,
		"upstream_host": s.UpstreamHost != "", "headers": len(s.Headers) > 0, "pass_groups": s.PassGroups != nil,
		"header_encoding": s.HeaderEncoding != "", "max_header_size": s.MaxHeaderSize != 0,
		"opa.per_request": s.OPA != nil && s.OPA.PerRequest, "kubernetes": s.Kubernetes != nil,
	} {
		if set {
			d.wrongKey(key+"."+name, "this key only applies to web applications", "set protocol: http, or delete the line")
		}
	}
}

func (d *document) checkUpstreamHost(key, host string) {
	if _, _, err := net.SplitHostPort(host); err == nil && !strings.Contains(host, "/") {
		d.checkHostPort(key, host, "8080")
	} else if host != "" && (!isHostName(host) || strings.Contains(host, ":")) {
		d.wrong(key, fmt.Sprintf("%q is not a valid host", host), "use HOST or HOST:PORT, such as localhost:3000")
	}
}

// headerContents are the values of Service.Headers.
var headerContents = []string{"subject", "issuer", "email", "name", "groups", "session", "token", "remove", "keep"}

var (
	headerName = lazy.Regexp(`^[A-Za-z0-9][A-Za-z0-9_-]{0,99}$`)
	// reservedHeader matches the headers that HTTP needs, or that Curfew sets itself.
	reservedHeader = lazy.Regexp(`^(host|connection|upgrade|te|trailer|transfer-encoding|keep-alive|expect|` +
		`cookie|origin|forwarded|proxy-connection|x-forwarded-(for|host|proto)|(content|sec|x-curfew)-.*)$`)
)

func (d *document) checkHeaders(key string, s *Service) {
	headers, first := s.Headers, map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		child, plain := join(key, name), strings.ToLower(strings.ReplaceAll(name, "_", "-"))
		switch {
		case !headerName().MatchString(name):
			d.wrongKey(child, fmt.Sprintf("%q is not a valid header name", name), "use letters, digits, -, and _")
		case reservedHeader().MatchString(plain):
			d.wrongKey(child, "this header is reserved for HTTP or Curfew itself", "choose another header; to set Host, "+
				"use upstream_host")
		case first[plain] != "":
			d.wrongKey(child, "applications treat this as the same header as "+first[plain], "keep one of them")
		case headers[name] == "token" && !s.IdentityToken:
			d.wrong(child, "the application doesn't receive tokens", "set identity_token: true")
		default:
			d.checkChoice(child, headers[name], headerContents)
		}
		first[plain] = name
	}
}
