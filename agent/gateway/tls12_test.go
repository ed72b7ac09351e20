// SPDX-License-Identifier: Apache-2.0

//go:build linux

package gateway

import (
	"crypto/tls"
	"net/http"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// get requests a path with a TLS configuration. It returns the status, and whether the server asked for a certificate.
func get(addr, path string, c *tls.Config) (status int, asked bool, err error) {
	c.InsecureSkipVerify = true
	c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		asked = true
		return &tls.Certificate{}, nil
	}
	client := http.Client{Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: c, DisableKeepAlives: true}}
	resp, err := client.Get("https://" + addr + path)
	if err != nil {
		return 0, false, err
	}
	return resp.StatusCode, asked, resp.Body.Close()
}

func TestTLS12OnlyEndsSessions(t *testing.T) {
	addr := serve(t, newServer(func(http.ResponseWriter, *http.Request) {}))
	for _, tc := range []struct {
		version uint16
		path    string
		status  int
	}{
		{tls.VersionTLS12, logoutPath, http.StatusOK}, {tls.VersionTLS12, "/v1/login", http.StatusForbidden},
		{tls.VersionTLS13, logoutPath, http.StatusOK}, {tls.VersionTLS13, "/v1/login", http.StatusOK},
	} {
		status, asked, err := get(addr, tc.path, &tls.Config{MaxVersion: tc.version})
		if err != nil || status != tc.status || asked != (tc.version == tls.VersionTLS13) {
			t.Errorf("%s, %s: %d, asked for a certificate: %t, %v", tls.VersionName(tc.version), tc.path, status, asked,
				err)
		}
	}
	for name, c := range map[string]*tls.Config{
		"TLS 1.1": {MinVersion: tls.VersionTLS10, MaxVersion: tls.VersionTLS11},
		"CBC": {MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA,
			tls.TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA, tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256}},
	} {
		if status, _, err := get(addr, logoutPath, c); !probe.IsEnd(t, err) {
			t.Errorf("%s: %d", name, status)
		}
	}
}
