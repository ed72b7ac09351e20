// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"crypto/subtle"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialer"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// Trust says how the client recognises an agent. Only the user can change it, or the trusted agent by a renewal
// or an endorsement.
type Trust struct {
	// Pin is the agent's fingerprint. If the root of a cluster issued its certificate, that is the fingerprint of the root, and all
	// nodes of the cluster are accepted. Pin is nil if the certificate is checked against the system's roots and its host name.
	Pin *api.Fingerprint `json:"pin,omitempty"`
	// Authorities issued the certificate with the key of Pin, in PEM. Another key is accepted if they have issued its
	// certificate for the agent's host.
	Authorities string `json:"authorities,omitempty"`
	// First is the Pin that the user confirmed, if renewals have replaced it. That key is no longer accepted.
	First *api.Fingerprint `json:"first,omitempty"`

	// Endorser is the root of the agent's cluster, if that is not Pin. It can endorse a successor, but the certificates
	// that it has issued are not accepted.
	Endorser *api.Fingerprint `json:"endorser,omitempty"`
	// Since is the time of the last endorsement that applied to all nodes. Earlier ones no longer count.
	Since time.Time `json:"since,omitzero"`
	// Seen is the time of the last endorsement of any kind. Earlier ones no longer apply to all nodes.
	Seen time.Time `json:"seen,omitzero"`
	// Host is an endorsed name that Authorities may certify in place of the address's host.
	Host string `json:"host,omitempty"`
	// Previous is also accepted, because some nodes still had the old certificate.
	Previous *Trust `json:"previous,omitempty"`
}

// verify checks the certificate chain of the agent. The check of crypto/tls does not work here: it would compare the certificate with the
// TLS server name, which can be that of a service.
func (t Trust) verify(addr Address, roots *x509.CertPool, chain []*x509.Certificate) error {
	if len(chain) == 0 {
		return errors.New("the agent didn't present a certificate")
	}
	if t.Pin == nil {
		_, err := verifyByName(addr, roots, chain)
		return err
	}
	have, err := fingerprint(addr, chain)
	if err == nil && subtle.ConstantTimeCompare(have[:], t.Pin[:]) != 1 {
		err = t.verifyRenewed(addr, chain)
	}
	if err != nil && t.Previous != nil && t.Previous.verify(addr, roots, chain) == nil {
		return nil
	}
	if errors.Is(err, errOtherKey) {
		return changedKey(addr, roots, chain, *t.Pin)
	}
	return err
}

// fingerprint returns the fingerprint of the agent that has shown a chain in a handshake. It checks that the root of a cluster has
// issued the agent's certificate.
func fingerprint(addr Address, chain []*x509.Certificate) (api.Fingerprint, error) {
	if root := api.ClusterRoot(chain); root != nil {
		roots := x509.NewCertPool()
		roots.AddCert(root)
		if _, err := verifyChain(addr, chain, x509.VerifyOptions{Roots: roots}); err != nil {
			return api.Fingerprint{}, err
		}
	}
	return api.FingerprintOf(chain...), nil
}

// verifyByName checks the chain that the agent showed against the host's name and roots. It returns the chain that the
// check found, from the agent's certificate to the root.
func verifyByName(addr Address, roots *x509.CertPool, chain []*x509.Certificate) ([]*x509.Certificate, error) {
	opts := x509.VerifyOptions{DNSName: addr.Host(), Roots: roots, Intermediates: x509.NewCertPool()}
	for _, c := range chain[1:] {
		opts.Intermediates.AddCert(c)
	}
	return verifyChain(addr, chain, opts)
}

// verifyChain returns the chain that a check has found. If only the dates are wrong, the error wraps errDates.
func verifyChain(addr Address, chain []*x509.Certificate, opts x509.VerifyOptions) ([]*x509.Certificate, error) {
	verified, err := chain[0].Verify(opts)
	if err == nil {
		return verified[0], nil
	}
	if dates := checkDates(addr, chain, opts, time.Now()); dates != nil {
		return nil, dates
	}
	return nil, badCertificate(addr, err)
}

func badCertificate(addr Address, err error) error {
	return &api.Error{Code: api.CodeForbidden, Cause: err,
		Message: fmt.Sprintf("the certificate for %s is not valid: %v", addr, err),
		Hint:    "nothing was sent; check with your administrator before you continue"}
}

// changedKey refuses an agent that has shown a chain, because it was known by another fingerprint.
func changedKey(addr Address, roots *x509.CertPool, chain []*x509.Certificate, want api.Fingerprint) error {
	have := api.FingerprintOf(chain...)
	cause := "Someone may be intercepting your connection to the agent"
	if root := api.ClusterRoot(chain); root != nil && replaces(root, want) {
		cause = "The new key claims to replace the old one, which is normal after `curfew cluster reset`, " +
			"but an attacker's key could make the same claim"
	}
	return &api.Error{Code: api.CodeForbidden, Cause: errOtherKey,
		Message: fmt.Sprintf("THE KEY FOR %s HAS CHANGED: its fingerprint is now %s but used to be %s. %s. "+
			"Nothing was sent", addr, have, want, cause),
		Hint: hintForNewKey(addr, roots, chain)}
}

// hintForNewKey proposes a fingerprint only if the system does not trust the chain. The user is then as well off as a
// new one.
func hintForNewKey(addr Address, roots *x509.CertPool, chain []*x509.Certificate) string {
	login := "curfew login " + shell.Quote(addr.String()) + " --forget"
	if _, err := verifyByName(addr, roots, chain); err != nil {
		login += " --fingerprint " + api.FingerprintOf(chain...).String()
	}
	return "if your administrator confirms the new key, run `" + login + "`"
}

// replaces reports whether a cluster's root says that it was made in place of the one with this fingerprint.
func replaces(root *x509.Certificate, old api.Fingerprint) bool {
	return slices.ContainsFunc(root.Subject.OrganizationalUnit, func(unit string) bool {
		id, ok := strings.CutPrefix(unit, "replaces ")
		return ok && id != "" && strings.HasPrefix(hex.EncodeToString(old[:]), id)
	})
}

// tlsConfig returns the configuration for a connection to the agent. cert may be nil.
func (t Trust) tlsConfig(addr Address, roots *x509.CertPool, cert *tls.Certificate) *tls.Config {
	cfg := &tls.Config{
		MinVersion:         tls.VersionTLS13,
		ServerName:         addr.Host(),
		InsecureSkipVerify: true, // VerifyConnection checks the chain
		VerifyConnection:   func(s tls.ConnectionState) error { return t.verify(addr, roots, s.PeerCertificates) },
	}
	if cert != nil {
		cfg.Certificates = []tls.Certificate{*cert}
	}
	return cfg
}

// probe returns the certificate chain of an agent without checking it. It sends no request.
func probe(ctx context.Context, addr Address) ([]*x509.Certificate, error) {
	cfg := &tls.Config{MinVersion: tls.VersionTLS13, ServerName: addr.Host(), InsecureSkipVerify: true}
	conn, err := dialer.TLS(ctx, addr.String(), cfg, nil)
	if err != nil {
		return nil, unreachable(addr, err)
	}
	defer conn.NetConn().Close()
	return conn.ConnectionState().PeerCertificates, nil
}

func unreachable(addr Address, err error) error {
	if e, ok := errors.AsType[*api.Error](err); ok { // such as a changed key
		return e
	}
	return &api.Error{Code: api.CodeUnreachable, Message: fmt.Sprintf("no response from the agent at %s: %v", addr, err),
		Hint: "check the address, and make sure the agent is running", Cause: err}
}
