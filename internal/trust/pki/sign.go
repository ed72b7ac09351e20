// SPDX-License-Identifier: Apache-2.0

package pki

import (
	"context"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"
)

// request asks an authority for certificates. Both are certificate signing requests; either may be missing.
type request struct {
	Node    []byte `json:"node,omitempty"`
	Gateway []byte `json:"gateway,omitempty"`
}

// answer has the requested certificates.
type answer struct {
	Node    certificate `json:"node,omitzero"`
	Gateway certificate `json:"gateway,omitzero"`
}

// due reports which certificates must be renewed.
func (i *Identity) due(s *state) (node, gateway bool) {
	if s.Own.Certificate == nil {
		return false, false
	}
	now := i.cfg.Now()
	node = age(s.Own, now) >= renewNode || s.Own.Subject.CommonName != i.cfg.Name
	hosts := i.cfg.Hosts()
	gateway = len(hosts) > 0 && (s.Gateway.Certificate == nil || age(s.Gateway, now) >= renewGateway ||
		slices.ContainsFunc(hosts, func(h string) bool { return s.Gateway.VerifyHostname(h) != nil }))
	return node, gateway
}

// Renew renews the certificates of this node that are due. If the node is not an authority, Renew calls ask, which must pass the
// request to Sign at an authority and return the answer.
func (i *Identity) Renew(ctx context.Context, ask func(ctx context.Context, request []byte) ([]byte, error)) error {
	s := i.load()
	node, gateway := i.due(s)
	if !node && !gateway {
		return nil
	}
	if s.RootKey.PrivateKey != nil {
		return i.change(func(s *state) (*removals, error) { return nil, i.renewSelf(s, node, gateway) })
	}
	req, gatewayKey, err := i.newRequest(s.Key, node, gateway)
	if err != nil {
		return err
	}
	body, err := json.Marshal(req)
	if err != nil {
		return fmt.Errorf("renew certificates: %w", err)
	}
	reply, err := ask(ctx, body)
	if err != nil {
		return fmt.Errorf("renew certificates: %w", err)
	}
	var a answer
	if err := json.Unmarshal(reply, &a); err != nil {
		return fmt.Errorf("renew certificates: %w", err)
	}
	return i.change(func(s *state) (*removals, error) { return nil, s.install(a, gatewayKey) })
}

// renewSelf issues certificates to this node, which is an authority.
func (i *Identity) renewSelf(s *state, node, gateway bool) error {
	req, gatewayKey, err := i.newRequest(s.Key, node, gateway)
	if err != nil {
		return err
	}
	a, _, err := s.sign(req, i.cfg.Now())
	if err != nil {
		return err
	}
	return s.install(a, gatewayKey)
}

// newRequest makes a request for a node with this key. The gateway gets a new key each time.
func (i *Identity) newRequest(key privateKey, node, gateway bool) (req request, gatewayKey privateKey, err error) {
	subject := &x509.CertificateRequest{Subject: pkix.Name{CommonName: i.cfg.Name}}
	if node {
		if req.Node, err = x509.CreateCertificateRequest(rand.Reader, subject, key.PrivateKey); err != nil {
			return req, gatewayKey, fmt.Errorf("certificate request: %w", err)
		}
	}
	hosts := i.cfg.Hosts()
	if !gateway || len(hosts) == 0 {
		return req, gatewayKey, nil
	}
	for _, h := range hosts {
		if ip := net.ParseIP(h); ip != nil {
			subject.IPAddresses = append(subject.IPAddresses, ip)
		} else {
			subject.DNSNames = append(subject.DNSNames, h)
		}
	}
	if gatewayKey, err = newKey(); err != nil {
		return req, gatewayKey, err
	}
	if req.Gateway, err = x509.CreateCertificateRequest(rand.Reader, subject, gatewayKey.PrivateKey); err != nil {
		return req, gatewayKey, fmt.Errorf("certificate request: %w", err)
	}
	return req, gatewayKey, nil
}

// install checks and uses the certificates that an authority has issued.
func (s *state) install(a answer, gatewayKey privateKey) error {
	for _, issued := range []struct {
		cert certificate
		key  privateKey
	}{{a.Node, s.Key}, {a.Gateway, gatewayKey}} {
		if issued.cert.Certificate == nil {
			continue
		}
		if issued.key.PrivateKey == nil || !issued.key.PublicKey.Equal(issued.cert.PublicKey) {
			return errors.New("certificate from the authority node: it belongs to another key")
		}
		if err := issued.cert.CheckSignatureFrom(s.Root.Certificate); err != nil {
			return fmt.Errorf("certificate from the authority node: %w", err)
		}
	}
	if a.Node.Certificate != nil {
		s.Own = a.Node
	}
	if a.Gateway.Certificate != nil {
		s.Gateway, s.GatewayKey = a.Gateway, gatewayKey
	}
	return nil
}

// Sign answers a request of Renew. from is the ID of the other node, which its connection proves.
func (i *Identity) Sign(from string, body []byte) ([]byte, error) {
	var req request
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, fmt.Errorf("certificate request: %w", err)
	}
	a, id, err := i.load().sign(req, i.cfg.Now())
	if err != nil {
		return nil, err
	}
	if _, removed := i.Removal(from); removed || id != "" && id != from {
		return nil, errors.New("certificate request for another node")
	}
	return json.Marshal(a)
}

// sign issues the requested certificates. If a node certificate is among them, it also returns the ID of the node.
func (s *state) sign(req request, now time.Time) (a answer, id string, err error) {
	if s.RootKey.PrivateKey == nil {
		return a, "", ErrNotAuthority
	}
	if req.Node != nil {
		csr, err := parseRequest(req.Node)
		if err != nil {
			return a, "", err
		}
		unit := unitNode
		if id = idOf(csr.RawSubjectPublicKeyInfo); id == s.id() {
			unit = unitAuthority
		}
		if a.Node, err = s.signNode(csr, unit, now); err != nil {
			return a, "", err
		}
	}
	if req.Gateway != nil {
		csr, err := parseRequest(req.Gateway)
		if err != nil {
			return a, "", err
		}
		if a.Gateway, err = s.signGateway(csr, now); err != nil {
			return a, "", err
		}
	}
	return a, id, nil
}

func parseRequest(der []byte) (*x509.CertificateRequest, error) {
	csr, err := x509.ParseCertificateRequest(der)
	if err != nil {
		return nil, fmt.Errorf("certificate request: %w", err)
	}
	if err := csr.CheckSignature(); err != nil {
		return nil, fmt.Errorf("certificate request: %w", err)
	}
	if _, ok := csr.PublicKey.(*ecdsa.PublicKey); !ok || len(csr.Subject.CommonName) > maxText {
		return nil, errors.New("certificate request: expected an ECDSA key and a name of at most 64 bytes")
	}
	return csr, nil
}

// RootKey returns the secret root key. With it TakeRootKey makes another node an authority.
func (i *Identity) RootKey() ([]byte, error) {
	s := i.load()
	if s.RootKey.PrivateKey == nil {
		return nil, ErrNotAuthority
	}
	return x509.MarshalECPrivateKey(s.RootKey.PrivateKey)
}

// TakeRootKey makes this node an authority. It refuses a key that is not the cluster's.
func (i *Identity) TakeRootKey(der []byte) error {
	key, err := x509.ParseECPrivateKey(der)
	if err != nil {
		return fmt.Errorf("root key: %w", err)
	}
	return i.change(func(s *state) (*removals, error) {
		if s.Root.Certificate == nil || !key.PublicKey.Equal(s.Root.PublicKey) {
			return nil, errors.New("root key: it belongs to another cluster")
		}
		s.RootKey = privateKey{key}
		return nil, i.renewSelf(s, true, false)
	})
}
