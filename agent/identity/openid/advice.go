// SPDX-License-Identifier: Apache-2.0

package openid

import (
	"context"
	"fmt"
	"time"

	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/internal/trust/profile"
)

// Advice tells an operator what to set at a provider. Its texts are phrases without a full stop.
type Advice struct {
	Profile               string
	ForRefresh, ForGroups string // what makes the provider send refresh tokens, and groups
	Caveat                string // what a refresh does not notice; may be empty
	// The provider can report logouts by these ways.
	BackChannel, FrontChannel bool
	// ScopesForGroups is as Provider.ScopesForGroups for the default configuration. Only AdviceFor sets it.
	ScopesForGroups string
}

func adviceOf(p *profile.Profile) Advice {
	return Advice{p.Name, p.ForRefresh, p.ForGroups, p.Caveat,
		p.Logout == profile.BackChannel, p.Logout == profile.FrontChannel, ""}
}

// Advice returns the advice of the provider's profile.
func (p *Provider) Advice() Advice { return adviceOf(p.current.Load().profile) }

// AdviceFor returns the advice for an issuer, before it is configured. With online, it reads the discovery document.
// With an error, the advice is that for the issuer's URL alone.
func AdviceFor(ctx context.Context, issuer string, online bool) (Advice, error) {
	c := Config{Issuer: issuer}
	if !online {
		return adviceOf(c.profileFor(nil)), nil
	}
	var d document
	client, err := jose.NewHTTPClient(nil)
	if err == nil {
		defer client.CloseIdleConnections()
		err = jose.Discover(ctx, client, issuer, &d)
	}
	if err != nil {
		return adviceOf(c.profileFor(nil)), fmt.Errorf("provider %s: %w", issuer, err)
	}

	c.RequireRefreshToken = true // asks for the same scopes as revalidation, which is on by default
	s := state{cfg: c, document: &d, profile: c.profileFor(&d)}
	advice := adviceOf(s.profile)
	advice.ScopesForGroups = s.scopesForGroups(0)
	return advice, nil
}

// Untimed reports whether the provider is known to leave the time of an authentication out.
func (p *Provider) Untimed() bool { return p.current.Load().profile.Untimed }

// Reuse returns how long after an authentication the provider may decline to authenticate the user again.
func (p *Provider) Reuse() time.Duration { return p.current.Load().profile.Reuse }
