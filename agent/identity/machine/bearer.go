// SPDX-License-Identifier: Apache-2.0

package machine

import (
	"context"
	"crypto/sha256"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	// floodPause delays the response to a sender that is over the failure limit, so that its retries leave the CPU to kills.
	floodPause = 100 * time.Millisecond
	// maxPaused limits the responses that are delayed at one time. Each holds a request slot that kills need, too.
	maxPaused = 64
	// reuseTime is how long a token's signature isn't checked again. One kill identifies its caller up to four times.
	reuseTime = time.Second
)

var errUnknownBearer = &api.Error{Code: api.CodeUnauthenticated, Message: "this bearer token doesn't belong to any program",
	Hint: "this node's configuration needs an entry under machines with token_file or bearer: true"}

// Identify returns the program that owns a bearer token, if no lock or kill refuses it. The error is an *api.Error.
func (a *Authenticator) Identify(ctx context.Context, source netip.Addr, token string) (session.Identity, error) {
	t, err := a.verifyBearer(ctx, token)
	if err == nil {
		err = a.cfg.Sessions.CheckBearer(t.identity, t.issued)
	}
	if err == nil {
		return t.identity, nil
	}

	err = a.refuse(err, t.identity.Subject, source, "bearer", true)
	switch e, _ := errors.AsType[*api.Error](err); e.Code {
	case api.CodeTokenRefused, api.CodeTokenUsed: // codes of a sign-in; here, status 401 tells a client to get a new token
		e.Code = api.CodeUnauthenticated
	case api.CodeTooMany:
		if a.paused.Add(1) <= maxPaused {
			wait.For(ctx, floodPause)
		}
		a.paused.Add(-1)
	}
	return session.Identity{}, err
}

// recentToken is a bearer token that was just verified.
type recentToken struct {
	verifiedToken
	sum   [sha256.Size]byte
	until time.Time
}

func (a *Authenticator) verifyBearer(ctx context.Context, token string) (verifiedToken, error) {
	issuers := *a.issuers.Load()
	hasSecret := func(i *issuer) bool { return len(i.secrets) > 0 && i.secrets.Accept(token) }
	if n := slices.IndexFunc(issuers, hasSecret); n >= 0 {
		return verifiedToken{identity: issuers[n].cfg.Owner}, nil
	}

	sum := sha256.Sum256([]byte(token))
	for _, i := range issuers {
		if last := i.lastBearer.Load(); last != nil && last.sum == sum && time.Now().Before(last.until) {
			return last.verifiedToken, nil
		}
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
			valid := min(reuseTime, time.Until(t.expires), time.Until(t.issued.Add(i.cfg.MaxAge)))
			i.lastBearer.Store(&recentToken{t, sum, time.Now().Add(valid)})
			return t, nil
		}
		refusals = append(refusals, err)
	}

	if len(refusals) == 0 {
		return verifiedToken{}, errUnknownBearer
	}
	return verifiedToken{}, errors.Join(refusals...)
}
