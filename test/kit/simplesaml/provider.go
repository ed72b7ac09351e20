// SPDX-License-Identifier: Apache-2.0

//go:build unix

// Package simplesaml runs a real SAML identity provider, SimpleSAMLphp, for tests. It listens only on loopback.
package simplesaml

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"math/big"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// SessionDuration is the time from an authentication to its SessionNotOnOrAfter.
const SessionDuration = 37 * time.Minute

// Attributes of a user.
type Attributes map[string][]string

// Agent is a registration of an agent at the provider.
type Agent struct {
	EntityID    string `json:"entity_id"`
	RedirectURL string `json:"redirect_url"`
	LogoutURL   string `json:"logout_url"`
	Certificate string `json:"certificate"` // without its PEM armour
	Encrypt     bool   `json:"encrypt"`     // the assertions
	PostLogout  bool   `json:"post_logout"` // send logout requests as forms
}

// Registration returns the registration of an agent with the usual addresses. Its key is that of KeyPair.
func Registration(agent, name string) Agent {
	certificate, _ := KeyPair()
	block, _ := pem.Decode(certificate)
	return Agent{EntityID: agent + "/saml/" + name, RedirectURL: agent + "/callback/" + name, LogoutURL: agent + "/saml-logout/" + name,
		Certificate: base64.StdEncoding.EncodeToString(block.Bytes)}
}

// Options of a provider.
type Options struct {
	Agents []Agent
	Users  map[string]Attributes // by name; the password is "any"
	// PostOnly makes the metadata offer only the binding HTTP-POST.
	PostOnly bool
	// On calls the function that starts the provider, for example on another host. nil: on this host.
	On func(func() error) error
}

// Provider is a running provider.
type Provider struct {
	URL    string
	Issuer string // its entity ID, and the URL of its metadata
	dir    string
}

// Start runs a provider until the test ends.
func Start(t testing.TB, o Options) *Provider {
	t.Helper()
	pages := filepath.Dir(peers.Find(t, "/usr/share/simplesamlphp/www/index.php"))
	p := &Provider{URL: fmt.Sprintf("http://127.0.0.1:%d", peers.FreePort(t)), dir: t.TempDir()}
	p.Issuer = p.URL + "/saml2/idp/metadata.php"
	kit.Check(t, os.Mkdir(filepath.Join(p.dir, "tmp"), 0o700))
	p.writeKey(t, KeyPair)
	settings, err := json.Marshal(map[string]any{"url": p.URL, "dir": p.dir, "agents": o.Agents, "users": o.Users,
		"post_only": o.PostOnly, "session_seconds": SessionDuration.Seconds()})
	kit.Check(t, err)
	address := strings.TrimPrefix(p.URL, "http://")
	cmd := exec.Command(peers.Find(t, "php"), "-d", "session.save_path="+p.dir, "-S", address, "-t", pages)
	cmd.Env = append(os.Environ(), "SIMPLESAMLPHP_CONFIG_DIR="+kit.Source(t, "test/kit/simplesaml/config"),
		"SIMPLESAML_TEST="+string(settings))
	start := func() error { peers.Start(t, cmd).WaitDial(t, address); return nil }
	if o.On != nil {
		err = o.On(start)
	} else {
		err = start()
	}
	kit.Check(t, err)
	return p
}

// Rotate gives the provider a new key, which its metadata has from now on.
func (p *Provider) Rotate(t testing.TB) {
	t.Helper()
	p.writeKey(t, NewKeyPair)
}

func (p *Provider) writeKey(t testing.TB, pair func() (certificate, key []byte)) {
	t.Helper()
	certificate, key := pair()
	for name, content := range map[string][]byte{"idp.crt": certificate, "idp.key": key} {
		kit.Check(t, os.WriteFile(filepath.Join(p.dir, name), content, 0o600))
	}
}

// SignOut signs a browser out at the provider, which then sends it to all agents where the user has signed in.
func (p *Provider) SignOut(ctx context.Context, b *oidc.Browser) error {
	page, err := b.Walk(ctx, p.URL+"/saml2/idp/initSLO.php?"+url.Values{"RelayState": {p.URL + "/resources/default.css"}}.Encode(), nil)
	if err == nil && page.Status != http.StatusOK {
		err = fmt.Errorf("%s answered %d: %s", page.URL, page.Status, page.Body)
	}
	return err
}

// KeyPair returns a certificate for an RSA key, and the key, in PEM. All calls return the same.
var KeyPair = sync.OnceValues(NewKeyPair)

// NewKeyPair returns another certificate and key than KeyPair.
func NewKeyPair() (certificate, key []byte) {
	private, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		panic(err) // never fails
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "saml"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	if err != nil {
		panic(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(private)})
}
