// SPDX-License-Identifier: Apache-2.0

package saml

import (
	"context"
	"net/url"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
)

// SignIn is Receive and Exchange. It also returns the errors that Receive only logs.
func (p *Provider) SignIn(ctx context.Context, r openid.AuthRequest, form url.Values) (openid.SignIn, error) {
	code, _, err := p.receive(ctx, requestID(r), form)
	if err != nil {
		return openid.SignIn{}, err
	}
	return p.Exchange(ctx, r, code, "")
}

// Verify verifies an answer without checking its shape first.
func (p *Provider) Verify(document []byte, request string) (openid.SignIn, error) {
	return p.current.Load().verify(document, request)
}

// CheckShape checks only the shape of an answer.
func CheckShape(document []byte) error {
	_, err := scan(document, "Response")
	return err
}

// ReadMetadata reads the metadata at the configured URL once.
func (p *Provider) ReadMetadata(ctx context.Context) error { return p.refresh(ctx) }

// RunWithFirstRetry is Run with another pause after the first failure.
func (p *Provider) RunWithFirstRetry(ctx context.Context, d time.Duration) error {
	return p.run(ctx, d)
}
