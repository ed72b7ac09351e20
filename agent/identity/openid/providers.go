// SPDX-License-Identifier: Apache-2.0

package openid

import (
	"bytes"
	"fmt"
	"log/slog"
	"reflect"

	"github.com/curfew-proxy/curfew/agent/identity/providerlist"
)

// Providers is the list of configured OpenID providers. A reload replaces it. It is safe for concurrent use.
//
// A provider whose name, issuer and client ID stay the same stays in use, also for existing sessions and sign-ins. Otherwise the
// configuration describes another provider, which must not get the tokens of the old one.
type Providers struct {
	*providerlist.List[Config, *Provider]
	scopes ScopeHistory
	log    *slog.Logger
}

// NewProviders returns the providers that configs describe, without contacting any. Its errors name the provider.
// If scopes is nil, no sign-in is refused for a withheld scope.
func NewProviders(configs []Config, scopes ScopeHistory, log *slog.Logger) (*Providers, error) {
	ps := &Providers{scopes: scopes, log: log}
	ps.List = providerlist.New(ps.prepare)
	use, err := ps.Prepare(configs)
	if err != nil {
		return nil, err
	}
	use()
	return ps, nil
}

// prepare returns the provider that c describes, and a function that changes its settings to those of c.
func (ps *Providers) prepare(c Config) (p *Provider, use func(), err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("provider %s: %w", c.Name, err)
		}
	}()
	p = ps.ByName(c.Name)
	if p == nil || p.Registration() != (Registration{c.Name, c.Issuer, c.ClientID}) {
		p, err = NewProvider(c, ps.log)
		if err != nil {
			return nil, nil, err
		}
		p.scopes = ps.scopes
		return p, func() {}, nil
	}
	next, err := newState(c)
	if err != nil {
		return nil, nil, err
	}
	now := p.current.Load()
	if reflect.DeepEqual(now.cfg, next.cfg) {
		return p, func() {}, nil
	}
	if bytes.Equal(now.cfg.CA, next.cfg.CA) {
		next.client = now.client
	}
	return p, func() { p.configure(next) }, nil
}
