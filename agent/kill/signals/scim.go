// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"net/http"

	"github.com/curfew-proxy/curfew/agent/kill/scim"
	"github.com/curfew-proxy/curfew/internal/net/bearer"
)

// Provisioner describes a SCIM client (RFC 7644) that provisions users and reports which are deactivated. Package
// config checks the fields.
type Provisioner struct {
	Name   string   // in URLs: https://AGENT/scim/v2/NAME
	Tokens []string // bearer tokens
	Issuer string   // the claim iss in the ID tokens of its users
	// UserName and ExternalID say where ID tokens have these attributes of SCIM: IsEmail, IsSubject or Ignores. IsEmail
	// also matches the user name.
	UserName, ExternalID string
}

// provisioner is a Provisioner in use.
type provisioner struct {
	tokens  bearer.Secrets
	handler http.Handler
}

func (s *Signals) addProvisioner(p Provisioner) {
	s.provisioners[p.Name] = &provisioner{bearer.NewSecrets(p.Tokens), s.cfg.SCIM.Provisioner(scim.ProvisionerConfig{
		Name: p.Name, Issuer: p.Issuer, UserName: p.UserName, ExternalID: p.ExternalID,
		Sessions: s.cfg.Sessions, Orders: s.cfg.Orders, Counts: s.cfg.Counts,
		Log: s.cfg.Log.With("provisioner", p.Name),
	})}
}

// scim passes the requests of a client with its token to package scim.
func (s *Signals) scim(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	p := s.provisioners[name]
	if p == nil {
		scim.WriteError(w, http.StatusNotFound, "no provisioner has this name")
		return
	}
	token, _ := bearer.Token(r)
	switch s.checkers.scim.admit(r, p.tokens.Accept(token)) {
	case limited:
		s.cfg.Counts.Inc(ScimLimited)
		scim.WriteError(w, http.StatusTooManyRequests, "too many failed attempts from this address")
	case denied:
		s.cfg.Counts.Inc(ScimUnauthenticated)
		s.cfg.Log.Warn("provisioning", "provisioner", name, "outcome", ScimUnauthenticated, "source", source(r))
		bearer.Challenge(w, r)
		scim.WriteError(w, http.StatusUnauthorized, "the bearer token doesn't belong to this provisioner")
	default:
		p.handler.ServeHTTP(w, r)
	}
}
