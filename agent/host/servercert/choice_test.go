// SPDX-License-Identifier: Apache-2.0

package servercert

import (
	"crypto/tls"
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

func sourceOf(t *testing.T, host string, all ...selfsigned.Issued) *Source {
	t.Helper()
	var pairs []Pair
	for _, made := range all {
		pairs = append(pairs, Pair{made.Full(), made.Key})
	}
	s := &Source{}
	use, err := s.PrepareAll(pairs, host)
	if err != nil {
		t.Fatal(err)
	}
	use()
	return s
}

func TestCertificateIsChosenByName(t *testing.T) {
	ca := selfsigned.NewIssuer(t)
	all := []selfsigned.Issued{ca.For(t, "*.example.com"), ca.For(t, "Wiki.example.com", "db"),
		ca.For(t, "gw.example.org"), ca.Issue(t, selfsigned.Order{Hosts: []string{"gw.example.org"}, RSA: true}),
		ca.For(t, "127.0.0.1")}
	for _, tc := range []struct {
		host, name, alpn string
		onlyRSA          bool
		want             int
	}{
		{host: "gw.example.org", name: "wiki.example.com", want: 1},
		{host: "gw.example.org", name: "WIKI.example.com", want: 1},
		{host: "gw.example.org", name: "mail.example.com", want: 0},
		{host: "gw.example.org", name: "a.b.example.com", want: 2},
		{host: "gw.example.org", name: "example.com", want: 2},
		{host: "gw.example.org", name: "", want: 2},
		{host: "gw.example.org", name: "db", want: 1},
		{host: "gw.example.org", name: "db", alpn: "curfew", want: 2},
		{host: "gw.example.org", name: "gw.example.org", want: 2},
		{host: "gw.example.org", name: "gw.example.org", onlyRSA: true, want: 3},
		{host: "gw.example.org", name: "cache", onlyRSA: true, want: 3},
		{host: "127.0.0.1", name: "", want: 4},
		{host: "uncovered.test", name: "", want: 0},
	} {
		hello := &tls.ClientHelloInfo{ServerName: tc.name, SupportedProtos: []string{tc.alpn},
			SupportedVersions: []uint16{tls.VersionTLS13}, SignatureSchemes: []tls.SignatureScheme{tls.PSSWithSHA256}}
		if !tc.onlyRSA {
			hello.SignatureSchemes = append(hello.SignatureSchemes, tls.ECDSAWithP256AndSHA256)
		}
		cert, _ := sourceOf(t, tc.host, all...).Get(hello)
		got := slices.IndexFunc(all, func(i selfsigned.Issued) bool { return selfsigned.Parse(t, i.Leaf)[0].Equal(cert.Leaf) })
		if got != tc.want {
			t.Errorf("%+v: got certificate %d", tc, got)
		}
	}
}

func TestAuthoritiesAreThoseOfTheDefaults(t *testing.T) {
	ca := selfsigned.NewIssuer(t)
	web, gateway := selfsigned.NewIssuer(t).For(t, "wiki.test"), ca.For(t, "gw.test")
	twin := ca.Sibling(t).For(t, "gw.test")
	want := selfsigned.Chain(gateway.Intermediate, gateway.Root, twin.Intermediate)
	if got := sourceOf(t, "gw.test", web, gateway, twin).Authorities(); string(got) != string(want) {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestEndOfEachCertificateIsWatched(t *testing.T) {
	ca := selfsigned.NewIssuer(t)
	soon := ca.Issue(t, selfsigned.Order{Hosts: []string{"b.test"}, NotAfter: time.Now().Add(time.Minute)})
	if ends := sourceOf(t, "a.test", ca.For(t, "a.test"), soon).Ending(time.Now()); len(ends) != 1 || ends[1].IsZero() {
		t.Errorf("ending: %v", ends)
	}
}
