// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"reflect"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/agent/identity/saml"
)

// Each field of a provider's configuration in package openid can be set in the configuration file.
func TestProvidersAreTranslated(t *testing.T) {
	c := config.Default()
	c.URL = "https://agent.example/"
	c.Providers = []config.Provider{{Name: "corp", Issuer: "https://idp.example", ClientID: "curfew", ClientSecretFile: "secret", Scopes: []string{"groups"},
		GroupsClaim: "roles", CAFile: "ca", TrustedAudiences: []string{"project"}, Algorithms: []string{"ES256"}, FrontChannelLogout: true,
		PostLogoutRedirect: true, Device: true, Revalidate: config.Revalidate{Every: time.Minute, Grace: time.Hour},
		Profile: "okta", DiscoveryURL: "https://idp.example/d", ClientAuth: "none", ClientKeyFile: "ca", ClientKeyID: "k",
		Parameters: map[string]string{"a": "b"}, UserNameClaim: "login", PostLogoutParameter: "back",
		TrustUnverifiedEmail: true, RequireRefreshToken: true}}
	b := &settings.Proxy{Config: c,
		FileContents: map[string][]byte{"secret": []byte("s3cret\n"), "ca": []byte("PEM")}}
	want := openid.Config{Name: "corp", Issuer: "https://idp.example", ClientID: "curfew", ClientSecret: "s3cret", RedirectURL: "https://agent.example/callback/corp",
		Scopes: []string{"groups"}, GroupsClaim: "roles", CA: []byte("PEM"), TrustedAudiences: []string{"project"}, Algorithms: []string{"ES256"},
		FrontChannelLogout: true, PostLogoutRedirect: true, Device: true,
		Revalidation: openid.Revalidation{Every: time.Minute, Grace: time.Hour},
		Profile:      "okta", DiscoveryURL: "https://idp.example/d", ClientAuth: "none", ClientKey: []byte("PEM"),
		ClientKeyID: "k",
		Parameters:  map[string]string{"a": "b"}, UserNameClaim: "login", PostLogoutParameter: "back",
		TrustUnverifiedEmail: true, RequireRefreshToken: true}
	checkTranslation(t, openIDProviders(b, c.URL), want)
}

func TestSAMLProvidersAreTranslated(t *testing.T) {
	c := config.Default()
	c.URL = "https://agent.example/"
	c.Providers = []config.Provider{{Name: "staff", Type: config.ProviderSAML, Issuer: "https://idp.example", Metadata: "https://idp.example/metadata", MetadataFile: "xml",
		Certificate: "crt", Key: "key", CAFile: "ca", SignedAssertions: true, Attributes: config.SAMLAttributes{Subject: "s", Name: "n", Email: "e", Groups: "g", AMR: "a"},
		TrustUnverifiedEmail: true}}
	b := &settings.Proxy{Config: c,
		FileContents: map[string][]byte{"xml": []byte("XML"), "crt": []byte("CRT"), "key": []byte("KEY"), "ca": []byte("PEM")}}
	checkTranslation(t, samlProviders(b, c.URL), saml.Config{Name: "staff", Issuer: "https://idp.example", MetadataURL: "https://idp.example/metadata", Metadata: []byte("XML"),
		EntityID: "https://agent.example/saml/staff", RedirectURL: "https://agent.example/callback/staff", LogoutURL: "https://agent.example/saml-logout/staff",
		Certificate: []byte("CRT"), Key: []byte("KEY"), CA: []byte("PEM"), SignedAssertions: true, Attributes: saml.Attributes{Subject: "s", Name: "n", Email: "e", Groups: "g", AMR: "a"},
		TrustUnverifiedEmail: true})
	if others := openIDProviders(b, c.URL); len(others) > 0 {
		t.Errorf("it is an OpenID provider, too: %+v", others)
	}
}

// checkTranslation checks that got is want alone, and that each field can be configured.
func checkTranslation[C any](t *testing.T, got []C, want C) {
	t.Helper()
	if len(got) != 1 || !reflect.DeepEqual(got[0], want) {
		t.Fatalf("%+v\nwant %+v", got, want)
	}
	for v, i := reflect.ValueOf(got[0]), 0; i < v.NumField(); i++ {
		if v.Field(i).IsZero() {
			t.Errorf("%s cannot be configured", v.Type().Field(i).Name)
		}
	}
}
