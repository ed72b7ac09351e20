// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakeagent"
)

func TestBrowsersAreNotAskedForACertificate(t *testing.T) {
	web, grease := []string{"h2", "http/1.1"}, []uint16{0x3a3a, 0x1301}
	for name, tc := range map[string]struct {
		ciphers, extensions []uint16
		alpn                []string
		asked               bool
	}{
		"Chromium":            {grease, []uint16{0, 5, 10, 11, 13, 16, 18, 23, 27, 35, 43, 45, 51}, web, false},
		"GREASE without ALPN": {grease, []uint16{0, 5, 10, 11, 13, 18, 23, 35, 43, 45, 51}, nil, false},
		"Firefox":             {nil, []uint16{0, 23, 10, 11, 35, 16, 5, 34, 51, 43, 13, 45, 28, 49}, web, false},
		"a browser on GnuTLS": {nil, []uint16{5, 10, 11, 13, 16, 22, 23, 35, 51, 43, 0, 45, 28}, web, false},
		"curl with OpenSSL":   {nil, []uint16{0, 11, 10, 16, 22, 23, 49, 13, 43, 45, 51, 21}, web, true},
		"git with GnuTLS":     {nil, []uint16{5, 10, 11, 13, 16, 22, 23, 51, 43, 0, 28}, web, true},
		"wget":                {nil, []uint16{5, 10, 11, 13, 35, 51, 43, 49, 0, 45, 28, 21}, nil, true},
		"Node.js":             {nil, []uint16{0, 11, 10, 35, 16, 22, 23, 13, 43, 45, 51}, web[1:], true},
		"Go":                  {nil, []uint16{0, 11, 23, 18, 5, 10, 13, 50, 16, 43, 51}, web, true},
	} {
		hello := &tls.ClientHelloInfo{CipherSuites: tc.ciphers, Extensions: tc.extensions, SupportedProtos: tc.alpn}
		if isProgram(hello) != tc.asked {
			t.Errorf("%s: asked is %t", name, !tc.asked)
		}
		h := &handshake{conn: &conn{proxy: &Proxy{cfg: Config{Agent: new(fakeagent.Agent)}}}}
		hello.SupportedVersions = []uint16{tls.VersionTLS13}
		asked := h.apiConfig(hello).ClientAuth == tls.RequestClientCert
		if asked == (name == "Chromium" || name == "Firefox") {
			t.Errorf("%s: asked by the gateway is %t", name, asked)
		}
	}
}

// programRig serves an application on the gateway, too. It answers with the user and the host.
func programRig(t *testing.T) *rig {
	r, _ := webRig(t, func(w http.ResponseWriter, req *http.Request) {
		fmt.Fprint(w, req.Header.Get("X-Curfew-User"), " at ", req.Host)
	}, func(c *Config) {
		c.Gateway = []string{fmt.Sprintf("127.0.0.1:%d", 10_000+lastPort.Add(1))}
		c.Agent.(*fakeagent.Agent).PublicURL = "https://gateway.test:8443"
	})
	r.addrs["gateway"] = r.proxy.cfg.Gateway[0]
	return r
}

// ask sends a request on the result of a dial, and returns the response.
func ask(t *testing.T, c net.Conn, err error, request string) *http.Response {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	_ = c.SetDeadline(time.Now().Add(patience))
	_, _ = io.WriteString(c, request) // the read fails, too
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		t.Fatalf("%q: %v", request, err)
	}
	return resp
}

func TestProgramsBesideBrowsers(t *testing.T) {
	r := programRig(t)
	get := func(header string) string {
		config := r.tlsConfig(r.client)
		config.ServerName = "app.test"
		c, err := tls.Dial("tcp", r.addrs["gateway"], config)
		return text(t, ask(t, c, err, "GET / HTTP/1.1\r\nHost: app.test\r\n"+header+"\r\n"))
	}
	if got := get(""); got != "200 alice at app.test" {
		t.Errorf("with a certificate: %s", got)
	}
	if got := get("Cookie: key=bob\r\n"); got != "200 bob at app.test" {
		t.Errorf("with a cookie, too: %s", got)
	}
	r.mu.Lock()
	r.ended[session.KeyOf(r.client.Leaf)] = fired
	r.mu.Unlock()
	if got := get(""); !strings.HasPrefix(got, "401 curfew: your session has ended") {
		t.Errorf("after the end: %s", got)
	}
}

func TestTunnelServesNoBrowser(t *testing.T) {
	r := programRig(t)
	const local, always = "Host: 127.0.0.1:1\r\n", "Connection: keep-alive\r\nAccept-Encoding: gzip\r\n"
	_, port, _ := net.SplitHostPort(r.addrs["gateway"])
	served, refused := "200 alice at app.test:"+port, "403 curfew: this port is for programs"
	for name, tc := range map[string]struct{ header, want string }{
		"curl":                {local, served},
		"any host":            {"Host: other.test\r\nAccept-Encoding: gzip\r\n", served},
		"a library":           {local + always + "User-Agent: python-requests\r\n", served},
		"its own origin":      {local + "Origin: http://127.0.0.1:1\r\n", served},
		"a cookie":            {local + "Cookie: key=bob\r\n", served},
		"an image in a page":  {local + "Sec-Fetch-Site: cross-site\r\n", refused},
		"a page's websocket":  {local + "Origin: https://evil.test\r\n", refused},
		"a page via 0.0.0.0":  {"Host: 0.0.0.0:1\r\n" + always + "User-Agent: Mozilla/5.0\r\n", refused},
		"DNS rebinding":       {"Host: evil.test:1\r\n" + always + "User-Agent: curl\r\n", refused},
		"rebinding, a change": {"Host: evil.test:1\r\nOrigin: http://evil.test:1\r\n", refused},
	} {
		config := r.tlsConfig(r.client)
		config.ServerName, config.NextProtos = "app", []string{alpnCurfew}
		c, err := tls.Dial("tcp", r.addrs["gateway"], config)
		if got := text(t, ask(t, c, err, "GET / HTTP/1.1\r\n"+tc.header+"\r\n")); !strings.HasPrefix(got, tc.want) {
			t.Errorf("%s: %s, want %s", name, got, tc.want)
		}
	}
}

func TestBrowserWithoutTLSIsRedirected(t *testing.T) {
	r := programRig(t)
	for _, tc := range []struct{ at, target, host, want string }{
		{"gateway", "/a%2F?b=1", "App.test:8443", "308 https://app.test:8443/a%2F?b=1"},
		{"gateway", "//evil.test", "gateway.test", "308 https://gateway.test//evil.test"},
		{"app", "/", "app.test:1", "308 https://app.test:1/"},
		{"app", "/", "gateway.test", "400 "},
		{"gateway", "/", "evil.test", "400 "},
		{"gateway", "/", "app.test:1@evil.test", "400 "},
		{"gateway", "http://app.test@evil.test/", "app.test", "400 "},
	} {
		c, err := net.Dial("tcp", r.addrs[tc.at])
		resp := ask(t, c, err, "GET "+tc.target+" HTTP/1.1\r\nHost: "+tc.host+"\r\n\r\n")
		if got := fmt.Sprint(resp.StatusCode, " ", resp.Header.Get("Location")); got != tc.want {
			t.Errorf("%+v: %s", tc, got)
		}
		c.Close()
	}
	kit.Eventually(t, "the connections are gone", func() bool { return r.proxy.live.len()+r.proxy.slots.Len() == 0 })
}
