// SPDX-License-Identifier: Apache-2.0

package tunnels

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

func TestUpstreamWithTLSGetsTheClientsProtocol(t *testing.T) {
	t.Parallel()
	config, trust := upstreamTLS(t)
	upstream := listen(t)
	app := &http.Server{TLSConfig: config,
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Proto) })}
	go func() { _ = app.ServeTLS(upstream, "", "") }() // until Close
	defer app.Close()
	site := newSite(t, service("api", upstream.Addr().String(), trust, "alpn: [h2, http/1.1, '']"), "")
	l := newLaptop(t, site, nil)
	for _, url := range []string{"https://" + site.Gateway, "http://" + l.up()["api"]} {
		for want, http2 := range map[string]bool{"HTTP/1.1": false, "HTTP/2.0": true} {
			transport := &http.Transport{TLSClientConfig: l.tlsConfig("api"), Protocols: new(http.Protocols)}
			transport.Protocols.SetHTTP1(!http2)
			transport.Protocols.SetHTTP2(http2)
			transport.Protocols.SetUnencryptedHTTP2(http2)
			response := kit.Must((&http.Client{Transport: transport, Timeout: kit.Patience}).Get(url))(t)
			if got, err := io.ReadAll(response.Body); string(got) != want {
				t.Errorf("%s with %s: %q, %v", url, want, got, err)
			}
			transport.CloseIdleConnections()
		}
	}
}

func TestRefusalIsNoEmptyAnswer(t *testing.T) {
	t.Parallel()
	plain := harness.SiteAddress(t)
	plainEcho := harness.SiteAddress(t) // its upstream works, so only a refusal resets a connection
	site := newSite(t, service("off", harness.SiteAddress(t), "plain_listen: ["+plain+"]")+
		service("echo", peers.StartEcho(t), "plain_listen: ["+plainEcho+"]"), "")
	l := newLaptop(t, site, nil)
	local := l.up()
	check := func(why, address string) {
		c, err := l.dial(address)
		if err == nil {
			defer c.Close()
			err = probe.Echo(c)
		}
		if !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("%s, at %s: %v", why, address, err)
		}
	}
	check("no session", plainEcho)
	site.CreateSession(t, "bob", time.Hour, "--bind-address", harness.SiteIP(t))
	check("no upstream", plain)
	check("no upstream", local["off"])
	l.expect(l.curfew("logout"), 0, "")
	check("no session", local["echo"])
}

// BenchmarkStdio measures how many round trips later than directly the first answer comes.
func BenchmarkStdio(b *testing.B) {
	const roundTrip = 400 * time.Millisecond
	upstream := listen(b)
	peers.Serve(b, upstream, peers.Echo)
	l := newLaptop(b, newSite(b, service("echo", upstream.Addr().String()), ""), netfault.NewLine(b, roundTrip))
	var directly, tunnelled time.Duration
	for b.Loop() {
		began := time.Now()
		probe.MustWork(b, l.open(upstream.Addr().String()))
		directly += time.Since(began)

		began = time.Now()
		c, err := l.startChild("connect", "--stdio", "echo")
		kit.Check(b, err)
		_, _ = c.Write([]byte("x"))
		_, err = c.Read(make([]byte, 1))
		tunnelled += time.Since(began)
		kit.Check(b, errors.Join(err, c.finish()))
	}
	b.ReportMetric(float64(tunnelled-directly)/float64(roundTrip)/float64(b.N), "added-round-trips")
}
