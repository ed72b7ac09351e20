// SPDX-License-Identifier: Apache-2.0

// Package openid implements the agent's role as an OpenID relying party. It discovers the provider's endpoints, signs
// users in with the authorization code flow or the device flow, verifies ID tokens and converts their claims to a
// session.Identity, and refreshes and revokes tokens.
//
// It's unaware of sessions and doesn't store tokens: callers own the Tokens that it returns.
package openid

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/time/rate"

	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/internal/trust/profile"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	discoveryInterval   = time.Hour
	discoveryFirstRetry = time.Second // doubles after each failure
	discoveryMaxRetry   = time.Minute
	readyTimeout        = 2 * time.Second
)

var (
	// ErrNotReady means that the provider's discovery document has not been read yet.
	ErrNotReady = errors.New("the provider has not been reached yet")
	// ErrRemoved means that the provider is no longer in the configuration.
	ErrRemoved = errors.New("the provider was removed from the agent's configuration")
)

// Provider is a registration of the agent at an OpenID provider. It works only while Run runs. It is safe for concurrent use.
//
// A reload of the configuration can change the settings of a provider while it is in use, but not its name, issuer and client ID.
type Provider struct {
	log          *slog.Logger
	discoverSoon chan struct{} // wakes Run; has room for one
	limiter      *rate.Limiter // of discovery
	removed      chan struct{} // closed when the provider is removed from the configuration
	health       health
	scopes       ScopeHistory          // nil outside an agent
	discoveryErr atomic.Pointer[error] // of the latest attempt

	tokenPause, userInfoPause pause // of refreshes
	// These are set when userinfo has had groups, or email_verified, and the ID token has not.
	groupsInUserInfo, verifiedInUserInfo atomic.Bool

	mu      sync.Mutex // held to replace current
	current atomic.Pointer[state]
}

// state is the configuration of a provider, and what its discovery document says. It is immutable.
type state struct {
	cfg      Config
	client   *http.Client
	signer   *jose.AssertionSigner // nil without Config.ClientKey
	profile  *profile.Profile
	replaced chan struct{} // closed when another state replaces this one

	document *document // nil until it has been read; the fields below are made from it
	keys     *jose.KeySet
	verifier *oidc.IDTokenVerifier
}

// NewProvider returns a provider without contacting it.
func NewProvider(cfg Config, log *slog.Logger) (*Provider, error) {
	s, err := newState(cfg)
	if err != nil {
		return nil, err
	}
	p := &Provider{log: log.With("provider", cfg.Name), discoverSoon: make(chan struct{}, 1), limiter: rate.NewLimiter(1, 1), removed: make(chan struct{})}
	p.current.Store(s)
	return p, nil
}

func newState(cfg Config) (*state, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	client, err := jose.NewHTTPClient(cfg.CA)
	if err != nil {
		return nil, err
	}
	s := &state{cfg: cfg.withDefaults(), client: client, profile: cfg.profileFor(nil), replaced: make(chan struct{})}
	if len(cfg.ClientKey) > 0 {
		if s.signer, err = jose.NewAssertionSigner(cfg.ClientKey, cfg.ClientKeyID); err != nil {
			return nil, fmt.Errorf("client_key_file: %w", err)
		}
	}
	return s, nil
}

// Config returns the provider's present configuration. Callers must not change it.
func (p *Provider) Config() *Config { return &p.current.Load().cfg }

// Name returns the provider's configured name.
func (p *Provider) Name() string { return p.Config().Name }

// Issuer returns the provider's issuer URL.
func (p *Provider) Issuer() string { return p.Config().Issuer }

// Ready reports whether the provider's discovery document has been read.
func (p *Provider) Ready() bool { return p.current.Load().document != nil }

// Changed returns a channel that is closed when the provider's configuration has changed. It may also be closed at other times.
func (p *Provider) Changed() <-chan struct{} { return p.current.Load().replaced }

// CloseIdleConnections closes unused connections to the provider, because their buffers can hold tokens.
func (p *Provider) CloseIdleConnections() { p.current.Load().client.CloseIdleConnections() }

// Run reads the provider's discovery document: first until that succeeds, then every hour. It returns nil when ctx is done.
func (p *Provider) Run(ctx context.Context) error { return p.run(ctx, discoveryFirstRetry) }

func (p *Provider) run(ctx context.Context, retry time.Duration) error {
	for {
		if p.limiter.Wait(ctx) != nil {
			return nil
		}
		wait := discoveryInterval
		err := p.discover(ctx)
		if p.discoveryErr.Store(&err); err == nil {
			retry = discoveryFirstRetry
		} else if ctx.Err() == nil {
			p.log.Warn("provider discovery failed", "error", err, "ready", p.Ready(), "retry_in", retry)
			wait, retry = retry, min(2*retry, discoveryMaxRetry)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-p.discoverSoon:
		case <-time.After(wait - rand.N(wait/4)):
		}
	}
}

// DiscoveryError returns the error of the latest attempt to read the discovery document, or nil.
func (p *Provider) DiscoveryError() error {
	if err := p.discoveryErr.Load(); err != nil {
		return *err
	}
	return nil
}

// WaitReady waits up to two seconds until the provider is ready, because the first users come as soon as the agent has started.
func (p *Provider) WaitReady() {
	if !p.Ready() && p.DiscoveryError() != nil { // an outage may be over, and the next attempt a minute away
		p.requestDiscovery()
	}
	timeout := time.After(readyTimeout)
	for s := p.current.Load(); s.document == nil; s = p.current.Load() {
		select {
		case <-s.replaced:
		case <-p.removed:
			return
		case <-timeout:
			return
		}
	}
}

// Registration identifies a registration of the agent at a provider. Tokens must only go back to the registration that they were issued to.
type Registration struct {
	Provider string `json:"provider"` // its name
	Issuer   string `json:"issuer"`
	ClientID string `json:"client_id"`
}

// Registration returns the registration that p is for. It does not change.
func (p *Provider) Registration() Registration {
	c := p.Config()
	return Registration{c.Name, c.Issuer, c.ClientID}
}

// Revalidation says how often to ask the provider about a session.
func (p *Provider) Revalidation() Revalidation { return p.Config().Revalidation }

// RedirectURL returns where the provider sends browsers back to.
func (p *Provider) RedirectURL() string { return p.Config().RedirectURL }

// Remove marks the provider as no longer in the configuration.
func (p *Provider) Remove() { close(p.removed) }

// Removed reports whether the provider is no longer in the configuration.
func (p *Provider) Removed() bool {
	select {
	case <-p.removed:
		return true
	default:
		return false
	}
}

// ready returns the state for a request to the provider, or ErrRemoved or ErrNotReady.
func (p *Provider) ready() (*state, error) {
	if p.Removed() {
		return nil, ErrRemoved
	}
	return p.discovered()
}

// discovered is like ready, but also works for a removed provider, whose tokens must still be revoked.
func (p *Provider) discovered() (*state, error) {
	if s := p.current.Load(); s.document != nil {
		return s, nil
	}
	p.requestDiscovery()
	return nil, ErrNotReady
}

// requestDiscovery makes Run read the discovery document at once.
func (p *Provider) requestDiscovery() { wait.Wake(p.discoverSoon) }

// TokenVerifier returns a verifier for tokens that the provider signs for this client and that are not ID tokens. The caller sets
// their types.
func (p *Provider) TokenVerifier() (jose.Verifier, error) {
	s, err := p.ready()
	if err != nil {
		return jose.Verifier{}, err
	}
	return jose.Verifier{Keys: s.keys, Issuer: s.cfg.Issuer, Audience: s.cfg.ClientID, TrustedAudiences: s.cfg.TrustedAudiences, Algorithms: s.cfg.Algorithms}, nil
}

// replaceLocked makes next the present state.
func (p *Provider) replaceLocked(next *state) { close(p.current.Swap(next).replaced) }

// configure replaces the configuration. If other certificates are trusted now, everything that the provider said before is dropped
// and asked for again.
func (p *Provider) configure(next *state) {
	p.mu.Lock()
	defer p.mu.Unlock()
	old := p.current.Load()
	if old.client == next.client && old.document != nil {
		next.keys = old.keys
		next = next.with(old.document)
	}
	p.replaceLocked(next)
	p.health.forgetProblem()
	p.groupsInUserInfo.Store(false)
	if old.client != next.client {
		old.client.CloseIdleConnections()
	}
	if old.client != next.client || old.cfg.discoveryURL() != next.cfg.discoveryURL() {
		p.requestDiscovery()
	}
}

// discover reads the discovery document. After an error the present state stays.
func (p *Provider) discover(ctx context.Context) error {
	s := p.current.Load()
	var d document
	if err := jose.DiscoverAt(ctx, s.client, s.cfg.discoveryURL(), s.cfg.Issuer, &d); err != nil {
		return err
	}
	if err := d.check(); err != nil {
		return fmt.Errorf("discover: %w", err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if now := p.current.Load(); now.client == s.client { // otherwise configure has requested another discovery
		p.replaceLocked(now.with(&d))
	}
	return nil
}
