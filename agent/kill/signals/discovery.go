// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

// Metadata is a transmitter's description of itself: SSF 1.0, section 7.1. Endpoints that it does not have are empty.
type Metadata struct {
	JWKSURI         string   `json:"jwks_uri"`
	Configuration   string   `json:"configuration_endpoint"`
	Status          string   `json:"status_endpoint"`
	AddSubject      string   `json:"add_subject_endpoint"`
	RemoveSubject   string   `json:"remove_subject_endpoint"`
	Verification    string   `json:"verification_endpoint"`
	Critical        []string `json:"critical_subject_members"`
	DefaultSubjects string   `json:"default_subjects"` // ALL or NoSubjects
}

// NoSubjects means that a new stream has no events until subjects are added to it.
const NoSubjects = "NONE"

// check returns an error if a URL in m is not safe to use.
func (m *Metadata) check() error {
	for name, endpoint := range map[string]string{"jwks_uri": m.JWKSURI, "configuration_endpoint": m.Configuration, "status_endpoint": m.Status,
		"add_subject_endpoint": m.AddSubject, "remove_subject_endpoint": m.RemoveSubject, "verification_endpoint": m.Verification} {
		if endpoint == "" {
			continue
		}
		if err := jose.CheckEndpoint(endpoint); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// wellKnown returns the URL of an issuer's metadata. The path of the issuer comes last: section 7.2.1.
func wellKnown(issuer string) (string, error) {
	u, err := url.Parse(issuer)
	if err != nil {
		return "", err
	}
	return u.Scheme + "://" + u.Host + "/.well-known/ssf-configuration" + strings.TrimSuffix(u.EscapedPath(), "/"), nil
}

// discover reads the transmitter's metadata again.
func (r *receiver) discover(ctx context.Context) (*Metadata, error) {
	from, err := wellKnown(r.cfg.Issuer)
	if err != nil {
		return nil, fmt.Errorf("discover: %w", err)
	}
	m := &Metadata{}
	if err := jose.DiscoverAt(ctx, r.client, from, r.cfg.Issuer, m); err != nil {
		return nil, err
	}
	if err := m.check(); err != nil {
		return nil, fmt.Errorf("discover: %w", err)
	}
	r.metadata.Store(m)
	return m, nil
}

// locateKeys returns the jwks_uri of the transmitter's metadata.
func (r *receiver) locateKeys(ctx context.Context) (string, error) {
	m, err := r.discover(ctx)
	if err != nil {
		return "", err
	}
	if m.JWKSURI == "" {
		return "", errors.New("discover: the metadata has no jwks_uri")
	}
	return m.JWKSURI, nil
}

// criticalMembers returns the members of subjects that must be understood, if the metadata has been read.
// With a configured jwks_uri, the receiver need not read it, and then cannot notice a critical member.
func (r *receiver) criticalMembers() []string {
	if m := r.metadata.Load(); m != nil {
		return m.Critical
	}
	return nil
}

// unmarshal reads a JSON object. It refuses objects with two names that differ only in case.
func unmarshal(body []byte, v any) error {
	if _, err := jose.ParseClaims(body); err != nil {
		return err
	}
	return json.Unmarshal(body, v)
}
