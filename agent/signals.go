// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"bytes"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/internal/scim"
	"github.com/curfew-proxy/curfew/agent/internal/scim/directory"
	"github.com/curfew-proxy/curfew/agent/revocation/signals"
)

// signals translates the senders of events, SCIM requests and webhooks for package signals.
func (r *runtimeConfig) signals() (c signals.Config) {
	for _, s := range r.Signals {
		c.Transmitters = append(c.Transmitters, r.transmitter(s))
	}
	for _, s := range r.SCIM {
		c.Provisioners = append(c.Provisioners, signals.Provisioner{Name: s.Name, Tokens: r.words(s.TokenFile),
			Issuer: s.Issuer, UserName: s.UserName, ExternalID: s.ExternalID})
	}
	for _, w := range r.Webhooks {
		c.Webhooks = append(c.Webhooks, signals.Webhook{Name: w.Name, Tokens: r.words(w.TokenFile), Issuer: w.Issuer})
	}
	return c
}

func (r *runtimeConfig) transmitter(s config.Signal) signals.Transmitter {
	t := signals.Transmitter{Name: s.Name, Issuer: s.Issuer, Audience: s.Audience, Issuers: s.Issuers,
		MaxAge: s.MaxAge, JWKSURI: s.JWKSURI, Algorithms: s.Algorithms, CA: r.FileContents[s.CAFile],
		CredentialChange: s.CredentialChange, DeviceCompliance: s.DeviceCompliance,
		Opaque: s.Opaque, SessionIDs: s.SessionIDs, Tokens: r.words(s.TokenFile), PollURL: s.Poll}
	t.Access.Token = r.firstWord(s.AccessTokenFile)
	if c := s.Client; c != nil {
		t.Access = signals.Access{TokenEndpoint: c.TokenEndpoint, ClientID: c.ID, Scope: c.Scope,
			ClientSecret: string(bytes.TrimSpace(r.FileContents[c.SecretFile]))}
	}
	return t
}

// setUpSCIM makes the part that has the provisioned users and groups.
func (p *proxyProcess) setUpSCIM() {
	p.scim = scim.New(scim.Config{
		Directory: directory.Config{Disk: p.store, Fanout: p.fanout, Ready: p.cluster.Ready,
			Now: p.clock.Wall, Log: p.log,
			Clients: func() (names []string) {
				for _, s := range p.config.Load().SCIM {
					names = append(names, s.Name)
				}
				return names
			}},
		Table: p.table, Clock: p.clock,
		PolicyGroups: func() ([]string, bool) { return p.fleet.Get().Groups() },
	})
}
