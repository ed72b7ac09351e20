// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/service/protocols"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// reachTimeout limits each check whether the provider or the service can be reached.
const reachTimeout = 10 * time.Second

// online returns check, or nil with --offline.
func (s *setup) online(check func(context.Context, string) error) func(context.Context, string) error {
	if s.offline {
		return nil
	}
	return check
}

const discoveryPath = "/.well-known/openid-configuration"

// withScheme adds https:// to a pasted address that has no scheme. A mistyped one, as in https:/host, stays wrong.
func withScheme(text string) string {
	text = strings.TrimSpace(text)
	if strings.Contains(text, ":/") {
		return text
	}
	return "https://" + text
}

func tidyURL(text string) string { return strings.TrimSuffix(withScheme(text), "/") }

// tidyIssuer also takes a discovery URL. That does not show whether the issuer ends in a slash: see checkIssuer.
func (s *setup) tidyIssuer(text string) string {
	text = withScheme(text)

	issuer, rest, _ := strings.Cut(text, discoveryPath)
	s.discoveryURL = ""
	if strings.HasPrefix(rest, "?") { // a query can choose other keys
		s.discoveryURL = text
	}
	return issuer
}

func checkURL(_ context.Context, text string) error {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "https" || u.Hostname() == "" || u.Path != "" || u.RawQuery != "" {
		return cli.Hint(fmt.Errorf("%q: expected "+
			"https://HOST[:PORT]", text), "use a name that browsers and clients can resolve")
	}
	return nil
}

// checkIssuer fetches the discovery document of an OpenID provider. It adds or removes the issuer's final slash, as
// the document says.
func (s *setup) checkIssuer(ctx context.Context, issuer string) error {
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	page := cmp.Or(s.discoveryURL, strings.TrimSuffix(issuer, "/")+discoveryPath)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, page, nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if _, untrusted := errors.AsType[*tls.CertificateVerificationError](err); untrusted {
		return cli.Hint(fmt.Errorf("this host doesn't trust the provider's certificate: %w", err),
			"if your own CA issued it, run this again with SSL_CERT_FILE set to the CA's file; "+
				"then set the provider's ca_file to that file in %s and reload", s.path)
	}
	if err != nil {
		return cli.Hint(fmt.Errorf("reach the provider: %w", err), "this host must be able to open %s", page)
	}
	defer resp.Body.Close()
	var document struct{ Issuer string }
	if resp.StatusCode == http.StatusOK {
		err = json.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(&document)
	}
	switch {
	case resp.StatusCode != http.StatusOK || err != nil || document.Issuer == "":
		return cli.Hint(fmt.Errorf("%s isn't a discovery document (%s)", page, resp.Status),
			"look up the issuer URL in the provider's documentation")
	case strings.TrimSuffix(document.Issuer, "/") != strings.TrimSuffix(issuer, "/"):
		return cli.Hint(fmt.Errorf("issuer mismatch: the provider reports %q, "+
			"but you entered %q", document.Issuer, issuer),
			"use exactly the URL that the provider reports")
	}

	s.issuer = document.Issuer
	return nil
}

// cutTLSURL splits a URL that asks for TLS. For any other text, the scheme is "". HasMore means that the URL says more
// than the scheme and the address.
func cutTLSURL(text string) (scheme, address string, hasMore bool) {
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" {
		return "", "", false
	}
	_, known := protocols.WithScheme(u.Scheme)
	if !known.TLS {
		return "", "", false
	}

	address = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), known.Port))
	return u.Scheme, address, u.User != nil || strings.Trim(u.Path, "/") != "" || u.RawQuery != ""
}

// tidyUpstream turns a URL that asks for TLS into its address, and notes the scheme.
func (f *firstService) tidyUpstream(text string) string {
	scheme, address, hasMore := cutTLSURL(text)
	f.tlsScheme = scheme
	if scheme == "" || hasMore {
		return text
	}
	return address
}

// usualProtocol returns the protocol that the address of the service suggests. Only a user who is asked gets http,
// because a web application also needs a host.
func (f *firstService) usualProtocol(asked bool) string {
	if p, _ := protocols.WithScheme(f.tlsScheme); p.Name != "" && (asked || p.Name != protocols.HTTP) {
		return p.Name
	}
	return protocols.Usual(f.upstream)
}

// checkAddress checks the result of tidyUpstream. Its hint keeps the scheme, so that the next answer asks for TLS, too.
func (s *setup) checkAddress(ctx context.Context, text string) error {
	if scheme, address, hasMore := cutTLSURL(text); hasMore {
		return cli.Hint(errors.New("a service's address can't have a user, path, or query"), "use %s://%s", scheme, address)
	}
	if s.offline {
		return nil
	}
	return checkUpstream(ctx, text)
}

// checkUpstream connects to a service.
func checkUpstream(ctx context.Context, address string) error {
	if _, _, err := net.SplitHostPort(address); err != nil || strings.Contains(address, "/") {
		return nil // the check of the configuration has the better hint
	}

	dialer := net.Dialer{Timeout: reachTimeout}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return cli.Hint(fmt.Errorf("reach the service: %w", err), "start the service, or skip this check with --offline")
	}
	return conn.Close()
}

// checkRule compiles the rule of the services. The check of the configuration knows which of them may see requests.
func checkRule(expr string, isFlag bool) error {
	err := compileWeb(expr)
	if err == nil {
		return nil
	}

	advice := "did you mean"
	rule := config.CorrectRule(expr, compileWeb)
	if rule == "" {
		advice = "true allows everyone who can sign in; for a group, use"
		rule = `"dba" in identity.groups`
	}
	if isFlag {
		rule = "--allow " + shell.Quote(rule)
	}
	return cli.Hint(err, "%s: %s", advice, rule)
}

func compileWeb(expr string) error { _, err := authz.CompileWeb(expr); return err }
