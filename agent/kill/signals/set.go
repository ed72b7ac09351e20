// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

// maxEvents limits the events in one SET. There should be one (SSF 1.0, section 4.2.1), perhaps with several names.
const maxEvents = 8

// Codes of refusals: RFC 8935, section 2.4, and SSF 1.0, section 8.1.4.1.
const (
	codeRequest  = "invalid_request"
	codeKey      = "invalid_key"
	codeIssuer   = "invalid_issuer"
	codeAudience = "invalid_audience"
	codeUnknown  = "authentication_failed"
	codeDenied   = "access_denied"
	codeState    = "invalid_state"
)

// refusal says why a SET is refused. It is final: the same SET will be refused again.
type refusal struct {
	code string
	err  error
}

func (r *refusal) Error() string { return r.err.Error() }

func (r *refusal) Unwrap() error { return r.err }

func refuse(code, format string, args ...any) *refusal {
	return &refusal{code, fmt.Errorf(format, args...)}
}

// set has the claims of a verified SET (RFC 8417).
type set struct {
	jti     string
	issued  time.Time
	subject json.RawMessage // the claim sub_id, or nil
	events  map[string]jose.Claims
	digest  digest // of all claims
}

// setReader verifies the SETs of one transmitter. It is immutable and safe for concurrent use.
type setReader struct {
	verifier jose.Verifier
	maxAge   time.Duration
	now      func() time.Time
}

func newSetReader(t *Transmitter, keys *jose.KeySet, now func() time.Time) *setReader {
	return &setReader{maxAge: t.MaxAge, now: now, verifier: jose.Verifier{
		Keys: keys, Issuer: t.Issuer, Audience: t.Audience, Algorithms: t.Algorithms,
		Types: []string{jose.TypeSecurity, jose.TypeJWT}, // see checkGeneric
	}}
}

// read verifies a SET. The error is a *refusal, or wraps jose.ErrNoKeys if the SET could not be verified yet.
func (s *setReader) read(ctx context.Context, token string) (*set, error) {
	c, err := s.verifier.Verify(ctx, token)
	switch {
	case err == nil:
	case errors.Is(err, jose.ErrNoKeys):
		return nil, err
	case errors.Is(err, jose.ErrSignature):
		return nil, &refusal{codeKey, err}
	case errors.Is(err, jose.ErrIssuer):
		return nil, &refusal{codeIssuer, err}
	case errors.Is(err, jose.ErrAudience):
		return nil, &refusal{codeAudience, err}
	default:
		return nil, &refusal{codeRequest, err}
	}
	out := &set{digest: digestOf(strings.Split(token, ".")[1])} // has three parts: it was verified
	if err := errors.Join(s.checkInstants(c), s.checkOthers(c), out.readClaims(c)); err != nil {
		return nil, &refusal{codeRequest, err}
	}
	if jose.CheckType(token, jose.TypeSecurity) != nil {
		if err := out.checkGeneric(c); err != nil {
			return nil, refuse(codeRequest, "the token's type isn't %s, and %w", jose.TypeSecurity, err)
		}
	}
	return out, nil
}

// foreignClaims occur in ID tokens, access tokens and logout tokens, beside exp and sub.
var foreignClaims = []string{"nonce", "sid", "azp", "auth_time", "at_hash", "c_hash", "scope", "scp", "client_id"}

// checkGeneric checks a SET with the type JWT, which some transmitters leave as their library sets it. The claims must
// then rule out every other kind of token (RFC 8725, section 3.12). A logout token can lack both exp and sub, but its
// event is not one of Shared Signals.
func (out *set) checkGeneric(c jose.Claims) error {
	for _, name := range foreignClaims {
		if _, has := c[name]; has {
			return fmt.Errorf("it has the %s claim, which belongs to another kind of token", name)
		}
	}
	for name := range out.events {
		if !strings.HasPrefix(name, ssfTypes) && !strings.HasPrefix(name, caepTypes) &&
			!strings.HasPrefix(name, riscTypes) {
			return fmt.Errorf("its event %q isn't an SSF, CAEP, or RISC event", jose.Printable(name))
		}
	}
	return nil
}

// checkInstants checks when the SET was issued.
func (s *setReader) checkInstants(c jose.Claims) error {
	now := s.now()
	iat, err1 := c.Instant("iat")
	nbf, err2 := c.Instant("nbf")
	switch err := errors.Join(err1, err2); {
	case err != nil:
		return err
	case iat.IsZero():
		return errors.New("the iat claim is missing")
	case iat.After(now.Add(jose.Leeway)):
		return fmt.Errorf("the iat claim is %s in the future; check the clocks", iat.Sub(now).Round(time.Second))
	case now.Sub(iat) > s.maxAge:
		return fmt.Errorf("the token was issued %s ago, but the limit is %s", now.Sub(iat).Round(time.Second), s.maxAge)
	case nbf.After(now.Add(jose.Leeway)):
		return errors.New("the nbf claim is in the future")
	}
	return nil
}

// checkOthers refuses the claims exp and sub, so that no token of another type is taken for a SET: SSF 1.0, sections 4.1.2 and 4.1.7.
func (s *setReader) checkOthers(c jose.Claims) error {
	for _, name := range []string{"exp", "sub"} {
		if _, has := c[name]; has {
			return fmt.Errorf("the token has the %s claim, which security events must not have", name)
		}
	}
	return nil
}

// readClaims reads the claims that only SETs have. It ignores unknown members (SSF 1.0, section 4.2.3).
func (out *set) readClaims(c jose.Claims) error {
	var err error
	if out.issued, err = c.Instant("iat"); err != nil {
		return err
	}
	if out.jti, err = c.Text("jti"); err != nil || out.jti == "" || len(out.jti) > jose.MaxText || !jose.IsPrintable(out.jti) {
		return errors.New("the jti claim is missing, too long, not printable, or not a string")
	}
	out.subject = c["sub_id"]
	events, err := jose.ParseClaims(c["events"])
	if err != nil {
		return fmt.Errorf("events claim: %w", err)
	}
	if len(events) == 0 || len(events) > maxEvents {
		return fmt.Errorf("the events claim has %d events, expected 1 to %d", len(events), maxEvents)
	}
	out.events = make(map[string]jose.Claims, len(events))
	for name, payload := range events {
		if out.events[name], err = jose.ParseClaims(payload); err != nil {
			return fmt.Errorf("event %q: %w", jose.Printable(name), err)
		}
	}
	return nil
}

// keysOf returns the keys of a transmitter. Locate returns their URL if it is not configured.
func keysOf(t *Transmitter, locate func(context.Context) (string, error), client *http.Client, now func() time.Time) *jose.KeySet {
	if t.JWKSURI != "" {
		return jose.NewKeySet(t.JWKSURI, client, now)
	}
	return jose.NewLocatedKeySet(t.Issuer, locate, client, now)
}
