// SPDX-License-Identifier: Apache-2.0

package saml

import (
	"crypto/rsa"
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

// Config describes a SAML identity provider and the agent's registration there.
type Config struct {
	Name   string // appears in URLs and on the command line; see openid.CheckName
	Issuer string // the provider's entity ID, exactly as in its metadata
	// The provider's metadata is at MetadataURL, or Metadata has it.
	MetadataURL string
	Metadata    []byte

	// EntityID names the agent at the provider. The agent's metadata is served there, too.
	EntityID string
	// RedirectURL takes the provider's answers, and LogoutURL its logout messages.
	RedirectURL, LogoutURL string
	// Certificate and Key, in PEM, sign requests and decrypt answers. All nodes of a cluster must have the same. They must be for RSA.
	Certificate, Key []byte

	Attributes Attributes
	// TrustUnverifiedEmail counts all addresses as vouched for: see session.Identity.Verified.
	TrustUnverifiedEmail bool
	// SignedAssertions requires a signature of the assertion itself. By default, one of the whole answer is enough.
	SignedAssertions bool
	CA               []byte // PEM certificates that the certificate at MetadataURL is checked against. Default: the system's
}

// Attributes has the names of the attributes that describe the user. Without a name, the usual ones of well-known providers apply.
type Attributes struct {
	Subject string // identifies the user. Default: the assertion's NameID
	Name    string
	Email   string
	Groups  string
	AMR     string // the methods of authentication
}

// Validate returns an error that names the first invalid field of c.
func (c *Config) Validate() error {
	if err := openid.CheckName(c.Name); err != nil {
		return err
	}
	if c.Issuer == "" || len(c.Issuer) > jose.MaxText || !jose.IsPrintable(c.Issuer) {
		return errors.New("issuer: expected the provider's entity ID")
	}
	if (c.MetadataURL == "") == (len(c.Metadata) == 0) {
		return errors.New("metadata: expected either the URL or the file, but not both")
	}
	if c.MetadataURL != "" {
		if err := jose.CheckEndpoint(c.MetadataURL); err != nil {
			return fmt.Errorf("metadata: %w", err)
		}
	}
	for _, own := range []string{c.EntityID, c.RedirectURL, c.LogoutURL} {
		if u, err := url.Parse(own); err != nil || u.Scheme != "https" || u.Host == "" || u.RawQuery != "" {
			return fmt.Errorf("%q is not an https URL for the agent", own)
		}
	}
	_, err := c.keyPair()
	return err
}

func (c *Config) keyPair() (tls.Certificate, error) {
	pair, err := tls.X509KeyPair(c.Certificate, c.Key)
	if err != nil {
		return pair, fmt.Errorf("certificate: %w", err)
	}
	if _, ok := pair.PrivateKey.(*rsa.PrivateKey); !ok {
		return pair, errors.New("certificate: expected one for an RSA key, because providers can only encrypt to RSA keys")
	}
	return pair, nil
}

func registration(c *Config) openid.Registration {
	return openid.Registration{Provider: c.Name, Issuer: c.Issuer, ClientID: c.EntityID}
}
