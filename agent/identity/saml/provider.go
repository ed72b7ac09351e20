// SPDX-License-Identifier: Apache-2.0

// Package saml implements the agent's role as a SAML 2.0 service provider. It tracks the identity provider's metadata,
// redirects browsers to the provider to sign in and out, and verifies the responses.
//
// Its Provider plays the same role for package identity as an openid.Provider, and uses the same types. The package is
// unaware of sessions.
package saml

import (
	"context"
	"crypto"
	"errors"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/url"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/crewjam/saml"
	dsig "github.com/russellhaering/goxmldsig"
	"golang.org/x/time/rate"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	refreshInterval = time.Hour
	firstRetry      = time.Second // doubles after each failure
	maxRetry        = time.Minute
	readyTimeout    = 2 * time.Second
	refreshRate     = 10 * time.Second // between two reads of the metadata
)

// Provider is a registration of the agent at an identity provider. It works only while Run runs. It is safe for concurrent use.
//
// A reload of the configuration can change the settings of a provider while it is in use, but not its openid.Registration.
type Provider struct {
	log      *slog.Logger
	limiter  *rate.Limiter // of reads of the metadata
	retries  *rate.Limiter // of reads for users who wait
	removed  chan struct{} // closed when the provider is removed from the configuration
	ready    chan struct{} // closed when the metadata has been read once
	readSoon chan struct{} // wakes Run; has room for one
	answers  answers
	attempts attempts
	readErr  atomic.Pointer[error] // of Run's latest attempt

	mu      sync.Mutex // held to replace current
	current atomic.Pointer[state]
}

// state is the configuration of a provider, and what its metadata says. It is immutable.
type state struct {
	cfg    Config
	client *http.Client
	// sp checks and makes messages. Its IDPMetadata is nil until the metadata has been read.
	sp saml.ServiceProvider
	// renewed is when the metadata at the URL was first read with its present expiry.
	renewed time.Time
}

// NewProvider returns a provider without contacting it.
func NewProvider(cfg Config, log *slog.Logger) (*Provider, error) {
	s, err := newState(cfg)
	if err != nil {
		return nil, err
	}
	p := &Provider{log: log.With("provider", cfg.Name), limiter: rate.NewLimiter(rate.Every(refreshRate), 2), removed: make(chan struct{}), ready: make(chan struct{}),
		readSoon: make(chan struct{}, 1), retries: rate.NewLimiter(1, 1)}
	p.useLocked(s) // nobody else has p yet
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
	client.CheckRedirect = checkRedirect
	pair, err := cfg.keyPair()
	if err != nil {
		return nil, err
	}
	parse := func(text string) url.URL {
		u, _ := url.Parse(text) // Validate has checked it
		return *u
	}
	s := &state{cfg: cfg, client: client, sp: saml.ServiceProvider{
		EntityID: cfg.EntityID, MetadataURL: parse(cfg.EntityID), AcsURL: parse(cfg.RedirectURL), SloURL: parse(cfg.LogoutURL),
		Key: pair.PrivateKey.(crypto.Signer), Certificate: pair.Leaf, SignatureMethod: dsig.RSASHA256SignatureMethod,
		AuthnNameIDFormat: saml.UnspecifiedNameIDFormat, SendUnspecifiedNameIDFormat: true, MetadataOmitValidUntil: true,
		AssertionConsumerServiceBindings: []string{saml.HTTPPostBinding}, LogoutBindings: []string{saml.HTTPRedirectBinding, saml.HTTPPostBinding},
		RejectSHA1Signatures: true, RejectExpiredIDPMetadata: true, ValidateUnknownConditions: refuseUnknownConditions,
		IgnoreCertificateExpiry: true, // the metadata says which keys are valid: their certificates are only containers
	}}
	if len(cfg.Metadata) > 0 {
		if s.sp.IDPMetadata, err = parseMetadata(cfg.Metadata, cfg.Issuer); err != nil {
			return nil, errors.Join(errors.New("metadata"), err)
		}
	}
	return s, nil
}

// useLocked makes next the present state.
func (p *Provider) useLocked(next *state) {
	p.current.Store(next)
	if next.sp.IDPMetadata != nil && !p.Ready() {
		close(p.ready)
	}
}

// configure replaces the configuration. The metadata stays until it has been read again.
func (p *Provider) configure(next *state) {
	p.mu.Lock()
	defer p.mu.Unlock()
	old := p.current.Load()
	if next.sp.IDPMetadata == nil {
		next.sp.IDPMetadata, next.renewed = old.sp.IDPMetadata, old.renewed
	}
	p.useLocked(next)
	if next.cfg.MetadataURL != old.cfg.MetadataURL {
		p.requestRead()
	}
}

// Name returns the provider's configured name.
func (p *Provider) Name() string { return p.current.Load().cfg.Name }

// Issuer returns the provider's entity ID.
func (p *Provider) Issuer() string { return p.current.Load().cfg.Issuer }

// RedirectURL returns where the provider sends browsers back to.
func (p *Provider) RedirectURL() string { return p.current.Load().cfg.RedirectURL }

// Registration returns the registration that p is for. It does not change.
func (p *Provider) Registration() openid.Registration { return registration(&p.current.Load().cfg) }

// Ready reports whether the provider's metadata has been read.
func (p *Provider) Ready() bool { return isClosed(p.ready) }

// Removed reports whether the provider is no longer in the configuration.
func (p *Provider) Removed() bool { return isClosed(p.removed) }

// Remove marks the provider as no longer in the configuration.
func (p *Provider) Remove() { close(p.removed) }

func isClosed(c chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// WaitReady waits up to two seconds until the provider is ready, because the first users come as soon as the agent has started.
func (p *Provider) WaitReady() {
	if !p.Ready() && p.retries.Allow() { // an outage may be over, and the next attempt a minute away
		p.requestRead()
	}
	select {
	case <-p.ready:
	case <-p.removed:
	case <-time.After(readyTimeout):
	}
}

// requestRead makes Run read the metadata at once.
func (p *Provider) requestRead() { wait.Wake(p.readSoon) }

// connected returns the state for a sign-in, or openid.ErrRemoved or openid.ErrNotReady.
func (p *Provider) connected() (*state, error) {
	if p.Removed() {
		return nil, openid.ErrRemoved
	}
	if !p.Ready() {
		return nil, openid.ErrNotReady
	}
	return p.current.Load(), nil
}

// Revalidation returns the zero value: SAML has no way to ask a provider about a session.
func (p *Provider) Revalidation() openid.Revalidation { return openid.Revalidation{} }

// Refresh is never called, because there are no refresh tokens.
func (p *Provider) Refresh(_ context.Context, _ openid.Tokens, user session.Identity) (openid.Tokens, session.Identity, error) {
	return openid.Tokens{}, user, errors.New("a SAML provider doesn't issue tokens")
}

// Revoke wipes the data of a sign-in. There is nothing to revoke at the provider.
func (p *Provider) Revoke(_ context.Context, tokens *openid.Tokens) error {
	tokens.Wipe()
	return nil
}

// Run reads the provider's metadata: first until that succeeds, then every hour, and when its URL changes. It returns nil when ctx is done.
func (p *Provider) Run(ctx context.Context) error { return p.run(ctx, firstRetry) }

func (p *Provider) run(ctx context.Context, retry time.Duration) error {
	for {
		wait := refreshInterval
		err := p.refresh(ctx)
		p.readErr.Store(&err)
		if err == nil {
			retry = firstRetry
		} else if ctx.Err() == nil {
			p.log.Warn("metadata of the provider not read", "error", err, "ready", p.Ready(), "retry_in", retry)
			wait, retry = retry, min(2*retry, maxRetry)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-p.readSoon:
		case <-time.After(wait - rand.N(wait/4)):
		}
	}
}

// DiscoveryError returns the error of the latest attempt to read the metadata, or nil.
func (p *Provider) DiscoveryError() error {
	if err := p.readErr.Load(); err != nil {
		return *err
	}
	return nil
}

// refresh reads the metadata. After an error the old keys stay.
func (p *Provider) refresh(ctx context.Context) error {
	s := p.current.Load()
	if s.cfg.MetadataURL == "" {
		return nil
	}
	entity, err := s.fetchMetadata(ctx)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	next := *p.current.Load()
	if next.cfg.MetadataURL == s.cfg.MetadataURL {
		if !expiryOf(entity).Equal(expiryOf(next.sp.IDPMetadata)) {
			next.renewed = time.Now()
		}
		next.sp.IDPMetadata = entity
		p.useLocked(&next)
	}
	return nil
}

// refreshKeys reads the metadata because of a message that no known key has signed, and reports whether there is something new. Anybody can
// send such messages, so it does this only every ten seconds.
func (p *Provider) refreshKeys(ctx context.Context) bool {
	if !p.limiter.Allow() {
		return false
	}
	before := p.current.Load().sp.IDPMetadata
	if err := p.refresh(ctx); err != nil {
		p.log.Warn("metadata of the provider not read", "error", err)
		return false
	}
	return !reflect.DeepEqual(before, p.current.Load().sp.IDPMetadata)
}
