// SPDX-License-Identifier: Apache-2.0

package config

import (
	"cmp"

	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

// Kubernetes says that a web application is the API server of a cluster. The agent logs in there, and acts as the user.
type Kubernetes struct {
	// TokenFile has the token of an account that may only impersonate. It is renewed like the password of an account.
	TokenFile string `yaml:"token_file" required:"true" file:"password"`
}

// checkKubernetes checks a web application that has the key kubernetes.
func (d *document) checkKubernetes(key string, s *Service) {
	if s.UpstreamTLS == nil {
		d.wrongKey(key+".kubernetes", "the token requires TLS", "add upstream_tls, with ca set to the Kubernetes cluster's CA")
	}

	for name, set := range map[string]bool{
		"listen": len(s.Listen) > 0, "public_port": s.PublicPort != 0, "warning_bar": s.WarningBar,
		"trusted_origins": len(s.TrustedOrigins) > 0,
	} {
		if set {
			d.wrongKey(key+"."+name, "users can only reach Kubernetes through a local port", "delete the line")
		}
	}

	for name, set := range map[string]bool{
		"identity_token": s.IdentityToken, "headers": len(s.Headers) > 0, "header_encoding": s.HeaderEncoding != "",
		"max_header_size": s.MaxHeaderSize != 0,
	} {
		if set {
			d.wrongKey(key+"."+name, "Kubernetes only identifies the user through impersonation", "delete the line")
		}
	}
}

// KubernetesHost returns the header Host of the requests to an API server.
func (s *Service) KubernetesHost() string {
	if dialout.Network(s.Upstream) == "unix" {
		return cmp.Or(s.UpstreamHost, "localhost")
	}
	return cmp.Or(s.UpstreamHost, s.Upstream)
}
