// SPDX-License-Identifier: Apache-2.0

package saml_test

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/agent/identity/saml"
	"github.com/curfew-proxy/curfew/test/kit/fakesaml"
)

// The agent follows the provider's metadata. A new key signs users in at once, and old keys stay while the metadata cannot be read.
func TestKeyRotation(t *testing.T) {
	first, second := fakesaml.New(t), fakesaml.New(t)
	var metadata atomic.Pointer[[]byte]
	serve := func(b []byte) { metadata.Store(&b) }
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(*metadata.Load()) }))
	defer server.Close()
	serve(first.Metadata())
	list := first.Connect(t, func(c *saml.Config) { c.Metadata, c.MetadataURL = nil, server.URL })
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = list.Run(ctx) }) // it returns nil
	defer running.Wait()
	defer cancel()
	p := list.ByName("fake")
	if p.WaitReady(); !p.Ready() {
		t.Fatal("the metadata was not read")
	}
	answer := func(idp *fakesaml.Provider) string {
		d := fakesaml.NewAnswer("id-nonce").Document(t)
		idp.SignAssertion(t, d)
		_, e := signIn(t, p, fakesaml.Form(t, d))
		return e
	}
	serve([]byte("out of order"))
	if e := answer(second); e != saml.Refused {
		t.Errorf("unknown key: %q", e)
	}
	if e := answer(first); e != "" {
		t.Errorf("old key, while there is no metadata: %q", e)
	}
	serve(second.Metadata())
	if e := answer(second); e != "" {
		t.Errorf("new key: %q", e)
	}
	if e := answer(first); e != saml.Refused {
		t.Errorf("the old key, which the provider has withdrawn: %q", e)
	}
}

// After a reload with another URL, the agent reads the metadata at once. Otherwise the old keys would be valid for up to an hour.
func TestReloadReadsNewURL(t *testing.T) {
	idp, reads := fakesaml.New(t), make(chan struct{}, 2)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write(idp.Metadata())
		reads <- struct{}{}
	}))
	defer server.Close()
	list := idp.Connect(t)
	var running sync.WaitGroup
	running.Go(func() { _ = list.Run(t.Context()) }) // it returns nil
	t.Cleanup(running.Wait)
	for _, path := range []string{"/old", "/new"} {
		c := idp.Config()
		c.Metadata, c.MetadataURL = nil, server.URL+path
		use, err := list.Prepare([]saml.Config{c})
		if err != nil {
			t.Fatal(err)
		}
		use()
		select {
		case <-reads:
		case <-time.After(time.Minute):
			t.Fatalf("%s is not read", path)
		}
	}
}

// Microsoft's metadata begin with a byte order mark, and also describe other protocols. Some providers wrap theirs into a list.
func TestUsualMetadata(t *testing.T) {
	c := fakesaml.New(t).Config()
	good := string(c.Metadata)
	for name, usual := range map[string]string{
		"byte order mark": "\ufeff<?xml version=\"1.0\" encoding=\"utf-8\"?>" + good,
		"list":            `<EntitiesDescriptor xmlns="urn:oasis:names:tc:SAML:2.0:metadata">` + strings.Replace(good, fakesaml.Issuer, "https://other.example", 1) + good + "</EntitiesDescriptor>",
		"comment":         "<!-- made by hand -->" + good,
		"WS-Federation, as at AD FS": strings.Replace(good, "<IDPSSODescriptor", `<RoleDescriptor xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xmlns:fed="http://docs.oasis-open.org/wsfed/federation/200706"
			xsi:type="fed:SecurityTokenServiceType" protocolSupportEnumeration="http://docs.oasis-open.org/wsfed/federation/200706" ServiceDisplayName="Example"><fed:TokenTypesOffered/></RoleDescriptor><IDPSSODescriptor`, 1),
	} {
		c.Metadata = []byte(usual)
		if _, err := saml.NewProviders([]saml.Config{c}, slog.New(slog.DiscardHandler)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A reload changes the settings of a provider that is in use. Another issuer is another provider.
func TestReload(t *testing.T) {
	idp, next := fakesaml.New(t), fakesaml.New(t)
	list := idp.Connect(t)
	p := list.ByName("fake")
	reload := func(change func(*saml.Config)) (removed int) {
		c := idp.Config()
		change(&c)
		use, err := list.Prepare([]saml.Config{c})
		if err != nil {
			t.Fatal(err)
		}
		return len(use())
	}
	if n := reload(func(c *saml.Config) { c.Metadata = next.Metadata() }); n != 0 || list.ByName("fake") != p {
		t.Errorf("%d removed", n)
	}
	d := fakesaml.NewAnswer("id-nonce").Document(t)
	next.SignAssertion(t, d)
	if _, e := signIn(t, p, fakesaml.Form(t, d)); e != "" {
		t.Errorf("with the new metadata: %q", e)
	}
	other := func(c *saml.Config) {
		c.Issuer = "https://other.example"
		c.Metadata = []byte(strings.ReplaceAll(string(c.Metadata), fakesaml.Issuer, c.Issuer))
	}
	if n := reload(other); n != 1 || list.ByName("fake") == p || !p.Removed() {
		t.Errorf("another issuer: %d removed", n)
	}
	if _, err := p.AuthURL(asked); !errors.Is(err, openid.ErrRemoved) {
		t.Errorf("the removed provider: %v", err)
	}
}

func TestBadMetadata(t *testing.T) {
	c := fakesaml.New(t).Config()
	good := string(c.Metadata)
	for name, bad := range map[string]string{
		"another entity":     strings.Replace(good, `entityID="`, `entityID="x`, 1),
		"no certificate":     strings.Replace(good, `use="signing"`, `use="encryption"`, 1),
		"endpoint over http": strings.ReplaceAll(good, `Location="https`, `Location="http`),
		"no endpoint":        strings.ReplaceAll(good, "SingleSignOnService", "OtherService"),
		"document type":      "<!DOCTYPE x>" + good,
		"no XML":             "x",
	} {
		c.Metadata = []byte(bad)
		if _, err := saml.NewProviders([]saml.Config{c}, slog.New(slog.DiscardHandler)); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

// Providers read the agent's addresses and certificate from its metadata, also before theirs was read.
func TestOwnMetadata(t *testing.T) {
	list := fakesaml.New(t).Connect(t, func(c *saml.Config) { c.Metadata, c.MetadataURL = nil, "https://127.0.0.1:9" })
	for path, status := range map[string]int{"/saml/fake": 200, "/saml/other": 404} {
		w := httptest.NewRecorder()
		list.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", path, nil))
		if w.Code != status {
			t.Errorf("%s: %d", path, w.Code)
		}
		for _, want := range []string{`entityID="https://agent.example/saml/fake"`, `"https://agent.example/callback/fake"`, `"https://agent.example/saml-logout/fake"`, "X509Certificate", `WantAssertionsSigned="true"`} {
			if status == 200 && !strings.Contains(w.Body.String(), want) {
				t.Errorf("no %s in %s", want, w.Body)
			}
		}
	}
}
