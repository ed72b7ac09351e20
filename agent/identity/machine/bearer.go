// SPDX-License-Identifier: Apache-2.0

package machine

import (
	"context"
	"errors"
	"net/netip"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

var errUnknownBearer = &api.Error{Code: api.CodeUnauthenticated, Message: "no program has this bearer token",
	Hint: "this node's configuration needs an entry under machines with token_file, or with bearer: true"}

// Identify returns the program that owns a bearer token, if no lock or kill refuses it. The error is an *api.Error.
func (a *Authenticator) Identify(ctx context.Context, source netip.Addr, token string) (session.Identity, error) {
	t, err := a.verifyBearer(ctx, token)
	if err == nil {
		err = a.cfg.Sessions.CheckBearer(t.identity, t.issued)
	}
	if err == nil {
		return t.identity, nil
	}

	// A sign-in has its own codes for a bad token. On the API, the status 401 tells a client to get a new one.
	err = a.refuse(err, t.identity.Subject, source, "bearer", true)
	if e, ok := errors.AsType[*api.Error](err); ok && (e.Code == api.CodeTokenRefused || e.Code == api.CodeTokenUsed) {
		e.Code = api.CodeUnauthenticated
	}
	return session.Identity{}, err
}

func (a *Authenticator) verifyBearer(ctx context.Context, token string) (verifiedToken, error) {
	issuers := *a.issuers.Load()
	hasSecret := func(i *issuer) bool { return len(i.secrets) > 0 && i.secrets.Accept(token) }
	if n := slices.IndexFunc(issuers, hasSecret); n >= 0 {
		return verifiedToken{identity: issuers[n].cfg.Owner}, nil
	}

	claims, _ := jose.Unverified(token) // a wrong secret has no claims
	iss, _ := claims.Text("iss")

	var refusals []error
	for _, i := range issuers {
		if !i.cfg.Bearer || iss == "" || i.cfg.Issuer != iss {
			continue
		}

		t, err := i.verify(ctx, token)
		if err == nil {
			return t, nil
		}
		refusals = append(refusals, err)
	}

	if len(refusals) == 0 {
		return verifiedToken{}, errUnknownBearer
	}
	return verifiedToken{}, errors.Join(refusals...)
}
