// SPDX-License-Identifier: Apache-2.0

package saml

import (
	"fmt"
	"log/slog"
	"net/http"
	"reflect"

	"github.com/curfew-proxy/curfew/agent/identity/providerlist"
)

// Providers is the list of configured SAML providers. A reload replaces it. It is safe for concurrent use.
type Providers struct {
	*providerlist.List[Config, *Provider]
	log *slog.Logger
}

// NewProviders returns the providers that configs describe, without contacting any. Its errors name the provider.
func NewProviders(configs []Config, log *slog.Logger) (*Providers, error) {
	ps := &Providers{log: log}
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
	next, err := newState(c)
	if err != nil {
		return nil, nil, fmt.Errorf("provider %s: %w", c.Name, err)
	}
	p = ps.ByName(c.Name)
	if p == nil || p.Registration() != registration(&c) {
		p, err = NewProvider(c, ps.log)
		return p, func() {}, err
	}
	if reflect.DeepEqual(p.current.Load().cfg, c) {
		return p, func() {}, nil
	}
	return p, func() { p.configure(next) }, nil
}

// PathMetadata is the path below which the agent's metadata is served. The name of the provider follows.
const PathMetadata = "/saml/"

// ServeHTTP serves the agent's metadata for a provider, below PathMetadata. It does so before the provider's metadata has been read, because
// the provider may need the agent's first.
func (ps *Providers) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p := ps.ByName(r.URL.Path[len(PathMetadata):])
	if p == nil || r.Method != http.MethodGet {
		http.NotFound(w, r)
		return
	}
	document, err := p.current.Load().metadata()
	if err != nil {
		ps.log.Error("metadata not written", "provider", p.Name(), "error", err)
		http.Error(w, "the metadata is unavailable; see the agent's log for details", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/samlmetadata+xml")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	_, _ = w.Write(document) // the client may be gone
}
