// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy/web"
)

// mirror returns the request header that the path names. It also sets that header of its response to X-Answer.
func mirror(w http.ResponseWriter, r *http.Request) {
	name := strings.TrimPrefix(r.URL.Path, "/")
	w.Header().Set(name, r.Header.Get("X-Answer"))
	fmt.Fprint(w, r.Header.Get(name))
}

// mirrorRig serves mirror at app.test:8443.
func mirrorRig(t *testing.T, change func(*Service)) *rig {
	r, _ := webRig(t, mirror, func(c *Config) {
		c.Gateway = []string{fmt.Sprintf("127.0.0.1:%d", 10_000+lastPort.Add(1))}
		c.Services[0].Application.Port = 8443
		change(&c.Services[0])
	})
	r.addrs["gateway"] = r.proxy.cfg.Gateway[0]
	return r
}

// dialWith connects to the application with alice's certificate, and with these protocols in ALPN.
func (r *rig) dialWith(protocols []string) (*tls.Conn, error) {
	config := r.tlsConfig(r.client)
	config.ServerName = "app.test"
	config.NextProtos = protocols
	return tls.Dial("tcp", r.addrs["gateway"], config)
}

// askMirror asks about the header with this name.
func (r *rig) askMirror(t *testing.T, protocols []string, name, header string) *http.Response {
	t.Helper()

	c, err := r.dialWith(protocols)
	return ask(t, c, err, "GET /"+name+" HTTP/1.1\r\n"+header+"\r\n")
}

func TestLocalPortTranslatesAddresses(t *testing.T) {
	secure := httptest.NewTLSServer(http.HandlerFunc(mirror))
	t.Cleanup(secure.Close)

	for name, tc := range map[string]struct {
		scheme, told string
		change       func(*Service)
	}{
		"the public host": {"http", "app.test:8443", func(*Service) {}},
		"upstream_host":   {"http", "inner:3000", func(s *Service) { s.Application.UpstreamHost = "inner:3000" }},
		"upstream_tls": {"https", "app.test:8443", func(s *Service) {
			s.Upstream = Upstream{Address: secure.Listener.Addr().String(), TLS: &tls.Config{InsecureSkipVerify: true}}
		}},
		"Kubernetes": {"http", "cluster:6443", func(s *Service) {
			s.Application.UpstreamHost = "cluster:6443"
			s.Application.Kubernetes = &web.Kubernetes{Service: "app",
				Token: func() string { return "t" }, Provider: func(*session.Session) string { return "sso" }}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			r := mirrorRig(t, tc.change)
			expand := strings.NewReplacer("LOCAL", "127.0.0.1:1", "TOLD", tc.told, "SCHEME", tc.scheme).Replace

			for _, row := range []struct{ name, sent, want string }{
				{"Origin", "http://LOCAL", "https://TOLD"},
				{"Referer", "http://LOCAL/a?b", "https://TOLD/a?b"},
				{"Destination", "http://LOCAL/a%2Fb", "SCHEME://TOLD/a%2Fb"},
				{"If", `<http://LOCAL/a> (<urn:x> ["e"]) <http://LOCAL/b> (Not <DAV:no-lock>)`,
					`<SCHEME://TOLD/a> (<urn:x> ["e"]) <SCHEME://TOLD/b> (Not <DAV:no-lock>)`},
				{"Destination", "/a", "/a"},
				{"Destination", "http://LOCAL0/a", "http://LOCAL0/a"},
				{"Destination", "http://LOCAL@evil.test/", "http://LOCAL@evil.test/"},
				{"Referer", "http://evil.test/http://LOCAL/", "http://evil.test/http://LOCAL/"},
			} {
				resp := r.askMirror(t, privateTunnel, row.name, atLocalPort+row.name+": "+expand(row.sent)+"\r\n")
				if got := text(t, resp); got != "200 "+expand(row.want) {
					t.Errorf("%+v: the application gets %s", row, got)
				}
			}

			for _, row := range []struct{ name, sent, want string }{
				{"Location", "https://TOLD/a%2Fb?c#d", "/a%2Fb?c#d"},
				{"Location", "http://TOLD", "/"},
				{"Location", "//TOLD?a", "/?a"},
				{"Content-Location", "https://TOLD/a", "/a"},
				{"Link", `<https://TOLD/?page=2>; rel="next", <https://other.test/>; rel="help"`,
					`</?page=2>; rel="next", <https://other.test/>; rel="help"`},
				{"Location", "https://TOLD0/", "https://TOLD0/"},
				{"Location", "https://TOLD@evil.test/", "https://TOLD@evil.test/"},
				{"Location", "a/b", "a/b"},
			} {
				resp := r.askMirror(t, privateTunnel, row.name, atLocalPort+"X-Answer: "+expand(row.sent)+"\r\n")
				if got := resp.Header.Get(row.name); got != expand(row.want) {
					t.Errorf("%+v: the program gets %s", row, got)
				}
			}
		})
	}
}

func TestLocalPortRedirectsToNoOtherHost(t *testing.T) {
	r := mirrorRig(t, func(s *Service) { s.Application.UpstreamHost = "inner:3000" })

	for location, want := range map[string]string{
		"https://APP.test:8443/a":             "/a", // as X-Forwarded-Host has it
		"https://app.test/a":                  "/a",
		"https://app.test:443/a":              "/a",
		"http://app.test/a":                   "/a",
		"https://app.test:9000/a":             "https://app.test:9000/a", // another server
		"https://app.test:8443//evil.test":    "https://app.test:8443//evil.test",
		`https://app.test:8443/\evil.test`:    `https://app.test:8443/\evil.test`,
		"https://app.test:8443/\t/evil.test":  "https://app.test:8443/\t/evil.test",
		"http://inner:3000//evil.test":        "https://app.test:8443//evil.test",
		"http://inner:3000//inner:3000//evil": "https://app.test:8443//inner:3000//evil",
		"http://evil.test/a":                  "http://evil.test/a",
	} {
		resp := r.askMirror(t, privateTunnel, "Location", "Host: evil.test\r\nX-Answer: "+location+"\r\n")
		if got := resp.Header.Get("Location"); got != want {
			t.Errorf("%q becomes %q, want %q", location, got, want)
		}
	}
}

// No page gets the Origin of the application's own pages by the translation.
func TestLocalPortTranslatesForNoWebPage(t *testing.T) {
	r := mirrorRig(t, func(*Service) {})

	for name, header := range map[string]string{
		"DNS rebinding":      "Host: evil.test:1\r\nOrigin: http://evil.test:1\r\n",
		"another local port": atLocalPort + "Origin: http://127.0.0.1:10\r\n",
		"a page of the port": atLocalPort + "Origin: http://127.0.0.1:1\r\nSec-Fetch-Site: same-origin\r\n",
	} {
		if got := text(t, r.askMirror(t, privateTunnel, "Origin", header)); !strings.HasPrefix(got, "403 ") {
			t.Errorf("%s: %s", name, got)
		}
	}
}

func TestOnlyLocalPortsTranslate(t *testing.T) {
	r := mirrorRig(t, func(*Service) {})

	const address = "http://app.test:8443/a"
	resp := r.askMirror(t, nil, "Location", "Host: app.test:8443\r\nX-Answer: "+address+"\r\n")
	if got := resp.Header.Get("Location"); got != address {
		t.Errorf("the client gets %s", got)
	}

	resp = r.askMirror(t, nil, "Referer", "Host: app.test:8443\r\nReferer: "+address+"\r\n")
	if got := text(t, resp); got != "200 "+address {
		t.Errorf("the application gets %s", got)
	}
}

// If its key belongs to another session by now, a program must repeat its request on a new connection.
func TestLocalPortRepeatsARequestThere(t *testing.T) {
	r := mirrorRig(t, func(*Service) {})
	const request = "GET /a?b HTTP/1.1\r\n" + atLocalPort + "\r\n"
	c, err := r.dialWith(privateTunnel)
	text(t, ask(t, c, err, request))

	r.mu.Lock()
	r.byKey[session.KeyOf(r.client.Leaf)] = r.byKey[keyOfName("bob")]
	r.mu.Unlock()

	_, _ = io.WriteString(c, request) // the read fails, too
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil || resp.StatusCode != http.StatusTemporaryRedirect || resp.Header.Get("Location") != "/a?b" {
		t.Errorf("%+v, %v", resp, err)
	}
}
