// SPDX-License-Identifier: Apache-2.0

package config

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"time"

	"github.com/curfew-proxy/curfew/agent/host/servercert"
)

// AllCertificates returns TLS, followed by Certificates. It returns nil if the agent makes its own certificate.
func (c *Config) AllCertificates() []TLS {
	if c.TLS.Certificate == "" {
		return nil
	}
	return append([]TLS{c.TLS}, c.Certificates...)
}

// GatewayHost returns the host name or address in URL.
func (c *Config) GatewayHost() string {
	u, err := url.Parse(c.URL)
	if err != nil {
		return ""
	}
	return u.Hostname()
}

// Read returns the contents of both files. It refuses the files that Load refuses, such as a key that others can read.
// It does not check the contents.
func (t TLS) Read() (servercert.Pair, error) {
	for _, path := range []string{t.Certificate, t.Key} {
		if fi, err := os.Stat(path); err == nil && !fi.Mode().IsRegular() { // opening a pipe would block
			return servercert.Pair{}, errors.New(path + " is not a regular file")
		}
	}
	d := newDocument("", "")
	pair := servercert.Pair{Certificate: d.readFile("certificate", t.Certificate, false),
		Key: d.readFile("key", t.Key, true)}
	if err := d.firstProblem(); err != nil {
		return servercert.Pair{}, err
	}
	return pair, nil
}

// certificateKey returns the key of an element of AllCertificates.
func certificateKey(i int) string {
	if i == 0 {
		return "tls"
	}
	return fmt.Sprintf("certificates[%d]", i-1)
}

func (d *document) checkCertificates(c *Config) {
	if (c.TLS.Certificate == "") != (c.TLS.Key == "") {
		d.wrongKey("tls", "a certificate and its key must be set together", "set both or neither")
	} else if c.TLS.Certificate == "" && len(c.Certificates) > 0 {
		d.wrongKey("certificates", "these certificates supplement tls, which is missing",
			"move the main port's certificate to tls")
	}
	for i, t := range c.Certificates {
		if t.Certificate == "" || t.Key == "" {
			d.wrongKey(certificateKey(i+1), "a certificate and its key must be set together", "set both")
		}
	}
}

// checkCertificateFiles reports pairs that do not work. It only warns of those that clients will refuse: the agent
// must start, and wait for a renewal.
func (d *document) checkCertificateFiles(c *Config) {
	all := append([]TLS{c.TLS}, c.Certificates...)
	var pairs []servercert.Pair
	for i, t := range all {
		key := certificateKey(i)
		pair, ok := d.checkPair(key, t.Certificate, t.Key)
		if !ok {
			continue
		}
		pairs = append(pairs, pair)
		if err := pair.Check(time.Now()); err != nil {
			d.warnOf(key+".certificate", fmt.Sprintf("%s: %v", t.Certificate, err),
				"clients will reject it; check this host's clock, or renew the certificate")
		}
	}
	var source servercert.Source
	if use, err := source.PrepareAll(pairs, c.GatewayHost()); err == nil && len(pairs) == len(all) {
		use()
		d.warnOfUncoveredHosts(c, &source)
	}
}

func (d *document) warnOfUncoveredHosts(c *Config, source *servercert.Source) {
	check := func(key, host string) {
		if host != "" && !source.Covers(host) {
			d.warnOf(key, "the certificate that clients receive doesn't cover "+host,
				"browsers will reject it; add a certificate for this name to tls or certificates")
		}
	}
	if d.keys["url"] != nil {
		check("url", c.GatewayHost())
	} else {
		check("tls.certificate", c.GatewayHost())
	}
	for i, s := range c.Services {
		check(fmt.Sprintf("services[%d].host", i), ForConnector(s.Host, "example"))
	}
}
