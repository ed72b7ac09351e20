// SPDX-License-Identifier: Apache-2.0

package jose

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/internal/net/outage"
)

// Limits of the client that NewHTTPClient returns. Package go-oidc and x/oauth2 set none.
const (
	Timeout     = 10 * time.Second // for a request with its answer
	idleTimeout = 5 * time.Second  // short, because the buffers of a connection can hold tokens
	maxBody     = 1 << 20
	maxHeader   = 64 << 10
)

// ErrTooBig is the error of reading an answer that is longer than 1 MiB.
var ErrTooBig = errors.New("the response is too large")

// NewHTTPClient returns a client for requests to providers and policy engines. It limits the time and size of answers, and refuses
// redirects. It checks certificates against ca, in PEM, or against the system's authorities if ca is empty.
func NewHTTPClient(ca []byte) (*http.Client, error) {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS12}
	if len(ca) > 0 {
		transport.TLSClientConfig.RootCAs = x509.NewCertPool()
		if !transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(ca) {
			return nil, errors.New("ca: no PEM certificate found")
		}
	}
	transport.IdleConnTimeout = idleTimeout
	transport.MaxIdleConnsPerHost = 32 // a policy engine gets its questions in bursts
	transport.MaxResponseHeaderBytes = maxHeader
	transport.OnProxyConnectResponse = checkProxyAnswer
	return &http.Client{
		Transport: limitBody{transport},
		Timeout:   Timeout,
		CheckRedirect: func(req *http.Request, _ []*http.Request) error {
			return fmt.Errorf("unexpected redirect to %s", req.URL.Host)
		},
	}, nil
}

// checkProxyAnswer keeps the status of a proxy's answer, which says whether the server behind it is down.
func checkProxyAnswer(_ context.Context, _ *url.URL, _ *http.Request, answer *http.Response) error {
	if answer.StatusCode != http.StatusOK {
		return fmt.Errorf("the proxy %w", outage.Status(answer.StatusCode))
	}
	return nil
}

type limitBody struct{ next *http.Transport }

// CloseIdleConnections is called by http.Client.CloseIdleConnections.
func (t limitBody) CloseIdleConnections() { t.next.CloseIdleConnections() }

func (t limitBody) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := t.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if resp.ContentLength > maxBody {
		_ = resp.Body.Close() // the answer is refused anyway
		return nil, ErrTooBig
	}
	resp.Body = &limitedBody{resp.Body, maxBody}
	return resp, nil
}

// limitedBody returns ErrTooBig at the limit, and not io.EOF, so that nobody takes the beginning of an answer for all of it.
type limitedBody struct {
	io.ReadCloser
	left int
}

func (b *limitedBody) Read(p []byte) (int, error) {
	if len(p) > b.left+1 {
		p = p[:b.left+1]
	}
	n, err := b.ReadCloser.Read(p)
	if n > b.left {
		return 0, ErrTooBig
	}
	b.left -= n
	return n, err
}

// get returns the body of an answer with status 200. Its errors do not quote the answer.
func get(ctx context.Context, client *http.Client, url string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Cache-Control", "no-cache")
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s %w", url, outage.Status(resp.StatusCode))
	}
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", url, err)
	}
	return body, nil
}

// Discover reads the discovery document of an issuer (OpenID Connect Discovery 1.0, section 4) into doc, a pointer to a struct. Unlike
// those of go-oidc, its errors do not quote the document.
func Discover(ctx context.Context, client *http.Client, issuer string, doc any) error {
	return DiscoverAt(ctx, client, strings.TrimSuffix(issuer, "/")+"/.well-known/openid-configuration", issuer, doc)
}

// DiscoverAt is Discover for a document at another URL.
func DiscoverAt(ctx context.Context, client *http.Client, url, issuer string, doc any) error {
	body, err := get(ctx, client, url)
	if err == nil {
		err = readDiscovery(body, issuer, doc)
	}
	if err != nil {
		return fmt.Errorf("discover: %w", err)
	}
	return nil
}

func readDiscovery(body []byte, issuer string, doc any) error {
	c, err := ParseClaims(body)
	if err != nil {
		return err
	}
	name, err := c.Text("issuer")
	if err != nil {
		return err
	}
	if name != issuer { // section 4.3: otherwise one issuer could speak for another
		return fmt.Errorf("issuer mismatch: the provider reports %q, but the configuration has %q", Printable(name), issuer)
	}
	return json.Unmarshal(body, doc)
}

// discoverKeys returns the URL of the keys in an issuer's discovery document.
func discoverKeys(ctx context.Context, client *http.Client, issuer string) (string, error) {
	var doc struct {
		Keys string `json:"jwks_uri"`
	}
	if err := Discover(ctx, client, issuer, &doc); err != nil {
		return "", err
	}
	if err := CheckEndpoint(doc.Keys); err != nil {
		return "", fmt.Errorf("discover: jwks_uri: %w", err)
	}
	return doc.Keys, nil
}
