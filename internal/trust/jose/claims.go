// SPDX-License-Identifier: Apache-2.0

package jose

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/curfew-proxy/curfew/internal/util/jsonbody"
)

const (
	// MaxSubject is the maximum length of the claims sub and sid in bytes (OpenID Connect Core 1.0, section 2).
	MaxSubject = 255
	// Leeway is how far the clock of an issuer may be ahead.
	Leeway = time.Minute
)

// Claims are the members of a JSON object by their exact names.
//
// Package encoding/json, and so go-oidc, ignores the case of names, and the last of several members wins: the issuer of
// {"iss":"good","ISS":"evil"} is evil. So ParseClaims refuses objects with two names that differ only in case.
type Claims map[string]json.RawMessage

// ParseClaims reads the payload or the header of a token. It must be exactly one JSON object in UTF-8.
func ParseClaims(payload []byte) (Claims, error) {
	if !utf8.Valid(payload) {
		return nil, errors.New("claims are not UTF-8")
	}
	dec := json.NewDecoder(bytes.NewReader(payload))
	if open, err := dec.Token(); err != nil || open != json.Delim('{') {
		return nil, errors.New("claims are not a JSON object")
	}
	all, folded := Claims{}, map[string]string{}
	for dec.More() {
		name, err := dec.Token()
		if err != nil {
			return nil, fmt.Errorf("read claims: %w", err)
		}
		var value json.RawMessage
		if err := dec.Decode(&value); err != nil {
			return nil, fmt.Errorf("read claims: %w", err)
		}
		n := name.(string) // the decoder admits nothing else here
		if other, dup := folded[fold(n)]; dup {
			return nil, fmt.Errorf("claims %q and %q are duplicates or differ only in case", other, n)
		}
		folded[fold(n)], all[n] = n, value
	}
	if _, err := dec.Token(); err != nil {
		return nil, fmt.Errorf("read claims: %w", err)
	}

	// Decoder.More would overlook a closing bracket, and everything after it.
	_, err := dec.Token()
	if !errors.Is(err, io.EOF) {
		return nil, errors.New("unexpected data after the claims")
	}
	return all, nil
}

// fold returns the same string for all names that encoding/json takes for equal. strings.ToLower does not: for encoding/json, "iſs" with a
// long s is "iss".
func fold(name string) string {
	return strings.Map(func(r rune) rune {
		least := r
		for f := unicode.SimpleFold(r); f != r; f = unicode.SimpleFold(f) {
			least = min(least, f)
		}
		return least
	}, name)
}

// Text returns a claim that must be a string, or "" if there is none.
func (c Claims) Text(name string) (string, error) {
	raw, ok := c[name]
	if !ok || string(raw) == "null" {
		return "", nil
	}
	var s string
	if json.Unmarshal(raw, &s) != nil {
		return "", fmt.Errorf("claim %s is not a string", name)
	}
	return s, nil
}

// Identifier is [Claims.Text] for a claim that selects a user or a session. It refuses half of a surrogate pair, which
// Text replaces, so that two different identifiers never become equal.
func (c Claims) Identifier(name string) (string, error) {
	text, err := jsonbody.Text(c[name])
	if err != nil {
		return "", fmt.Errorf("claim %s %w", name, err)
	}
	return text, nil
}

// Texts returns a claim that must be a string or an array of strings, or nil if there is none.
func (c Claims) Texts(name string) ([]string, error) { return Texts(name, c[name]) }

// Texts is Claims.Texts for the value of a claim, for example one that Claims.At returned. The name is for errors.
func Texts(name string, raw json.RawMessage) ([]string, error) {
	if len(raw) == 0 || string(raw) == "null" {
		return nil, nil
	}
	var one string
	if json.Unmarshal(raw, &one) == nil {
		return []string{one}, nil
	}
	var pointers []*string // null becomes nil, and not ""
	if json.Unmarshal(raw, &pointers) != nil || slices.Contains(pointers, nil) {
		return nil, fmt.Errorf("claim %s is not an array of strings", name)
	}
	many := make([]string, len(pointers))
	for i, p := range pointers {
		many[i] = *p
	}
	return many, nil
}

// Instant returns a claim that must be a NumericDate (RFC 7519, section 2), or the zero Time if there is none.
func (c Claims) Instant(name string) (time.Time, error) {
	raw, ok := c[name]
	if !ok || string(raw) == "null" {
		return time.Time{}, nil
	}
	var f float64
	if json.Unmarshal(raw, &f) != nil || f < 0 || f > 1<<40 {
		return time.Time{}, fmt.Errorf("claim %s is not a date", name)
	}
	sec, frac := math.Modf(f)
	return time.Unix(int64(sec), int64(frac*1e9)), nil
}

// At returns the value at a JSON pointer (RFC 6901) if path starts with a slash, and otherwise the claim with this exact name. It returns
// nil if there is none, and an error if ParseClaims refuses an object on the way.
func (c Claims) At(path string) (json.RawMessage, error) {
	if !strings.HasPrefix(path, "/") {
		return c[path], nil
	}
	steps := strings.Split(path[1:], "/")
	unescape := strings.NewReplacer("~1", "/", "~0", "~")
	for i, step := range steps {
		raw := c[unescape.Replace(step)]
		if i == len(steps)-1 || raw == nil {
			return raw, nil
		}
		var err error
		if c, err = ParseClaims(raw); err != nil {
			return nil, fmt.Errorf("claim %s: %w", path, err)
		}
	}
	return nil, nil
}

// Subject returns the claim sub, which must be there, printable, and of at most MaxSubject bytes.
func (c Claims) Subject() (string, error) {
	sub, err := c.Identifier("sub")
	switch {
	case err != nil:
		return "", err
	case sub == "":
		return "", errors.New("claim sub is missing or empty")
	case len(sub) > MaxSubject:
		return "", fmt.Errorf("claim sub is longer than %d bytes", MaxSubject)
	case !IsPrintable(sub):
		return "", errors.New("claim sub contains unprintable characters")
	}
	return sub, nil
}

// SessionID returns the claim sid: the ID of the issuer's own session, or "". It must be printable, and of at most MaxSubject bytes.
func (c Claims) SessionID() (string, error) {
	sid, err := c.Identifier("sid")
	if err == nil && (len(sid) > MaxSubject || !IsPrintable(sid)) {
		return "", errors.New("claim sid is too long or not printable")
	}
	return sid, err
}

// CheckAudience returns an error that wraps ErrAudience unless the claim aud names audience, and no others except trusted.
func (c Claims) CheckAudience(audience string, trusted []string) error {
	names, err := c.Texts("aud")
	if err != nil {
		return err
	}
	if !slices.Contains(names, audience) {
		return fmt.Errorf("%w does not include %q", ErrAudience, audience)
	}
	for _, name := range names {
		if name != audience && !slices.Contains(trusted, name) {
			return fmt.Errorf("%w includes %q, which is not a trusted audience", ErrAudience, Printable(name))
		}
	}
	return nil
}

// CheckTimes checks the claims iat, exp and nbf, of which the first two must be there. It returns when the token was issued and when it
// expires. Tokens may be issued up to Leeway in the future, but must not have expired.
func (c Claims) CheckTimes(now time.Time) (issued, expires time.Time, err error) {
	iat, err1 := c.Instant("iat")
	exp, err2 := c.Instant("exp")
	nbf, err3 := c.Instant("nbf")
	switch err = errors.Join(err1, err2, err3); {
	case err != nil:
	case iat.IsZero():
		err = errors.New("claim iat is missing")
	case exp.IsZero():
		err = errors.New("claim exp is missing")
	case iat.After(now.Add(Leeway)):
		err = fmt.Errorf("claim iat is %s in the future: check the clocks", iat.Sub(now).Round(time.Second))
	case nbf.After(now.Add(Leeway)):
		err = fmt.Errorf("is not valid for another %s: check the clocks", nbf.Sub(now).Round(time.Second))
	case !now.Before(exp):
		err = fmt.Errorf("expired %s ago", now.Sub(exp).Round(time.Second))
	}
	return iat, exp, err
}

// Values returns the claims for expressions: as string, bool, int64 for whole numbers, float64 for others, nil, []any and map[string]any.
func (c Claims) Values() (map[string]any, error) {
	values := make(map[string]any, len(c))
	for name, raw := range c {
		dec := json.NewDecoder(bytes.NewReader(raw))
		dec.UseNumber() // a float64 is not exact for long identifiers
		var v any
		if err := dec.Decode(&v); err != nil {
			return nil, fmt.Errorf("claim %s: %w", name, err)
		}
		values[name] = plain(v)
	}
	return values, nil
}

// plain replaces each json.Number in a value.
func plain(v any) any {
	switch v := v.(type) {
	case json.Number:
		if i, err := v.Int64(); err == nil {
			return i
		}
		f, _ := v.Float64() // infinite if the number is out of range
		return f
	case []any:
		for i := range v {
			v[i] = plain(v[i])
		}
	case map[string]any:
		for k := range v {
			v[k] = plain(v[k])
		}
	}
	return v
}
