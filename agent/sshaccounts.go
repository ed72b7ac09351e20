// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/fips140"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/curfew-proxy/curfew/agent/accounts/signer"
	"github.com/curfew-proxy/curfew/agent/accounts/sshcerts"
	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/health/doctor"
	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/shell"
	"github.com/curfew-proxy/curfew/proxy"
)

// sshAccounts gets the certificates with which SSH clients log in to accounts.
type sshAccounts struct {
	*environment
	signer     *signer.Client
	authorizer *authz.Authorizer
	admit      func(service string) error // refuses while this node must not serve a service
	records    *sshcerts.Exchange
}

// Grants implements proxy.AccountPolicy. An SSH connection gets only the accounts for which its user holds a
// certificate, so that the end of another one does not cut it.
func (a *sshAccounts) Grants(s session.Session, service string, from netip.AddrPort) ([]session.Grant, string, error) {
	settings := a.config.Load().ServiceOf(service)
	hasChoice := settings != nil && settings.Protocol == config.ProtocolSSH && len(settings.Accounts) > 1
	knowsCertificates := hasChoice && a.records.Swap(s, service)

	grants, decision, err := a.authorizer.Grants(s, service, from)
	if err == nil && knowsCertificates {
		grants = a.records.Narrow(s, service, from, grants)
	}
	return grants, decision, err
}

// signerFor is identity.Config.SignSSHAs. The empty account means all accounts of the session.
func (a *sshAccounts) signerFor(account string) identity.SSHSigner {
	return func(ctx context.Context, s session.Session, key crypto.PublicKey, service string,
		source netip.AddrPort) (api.SSHCertificate, error) {
		return a.signFor(ctx, s, key, service, account, source)
	}
}

func (a *sshAccounts) signFor(ctx context.Context, s session.Session, key crypto.PublicKey, service, account string,
	source netip.AddrPort) (api.SSHCertificate, error) {
	name, err := a.findService(service)
	if err != nil {
		return api.SSHCertificate{}, err
	}
	public, ok := key.(*ecdsa.PublicKey)
	if !ok || public.Curve != elliptic.P256() {
		return api.SSHCertificate{}, &api.Error{Code: api.CodeBadRequest,
			Message: "a certificate for SSH needs a session with a P-256 key", Hint: "sign in with `curfew login`"}
	}
	if err := a.admit(name); err != nil {
		return api.SSHCertificate{}, &api.Error{Code: api.CodeUnavailable, Message: err.Error(), Hint: "try again later"}
	}
	accounts, err := a.records.Issue(s, name, account, source)
	if session.ReasonOf(err) == session.ReasonStepUp {
		return api.SSHCertificate{}, &api.Error{Code: api.CodeStepUp, Message: service + " asks for a stronger or newer sign-in",
			Hint: "run `curfew login --service " + shell.Quote(service) + "`"}
	} else if err != nil {
		a.log.Debug("no certificate for SSH", "session", s.ID, "service", name, "error", err)
		refusal := &api.Error{Code: api.CodeForbidden, Message: "policy gives you no account of " + service,
			Hint: "ask the operator for one"}
		if account != "" {
			refusal.Message = fmt.Sprintf("you may not use %s as %.64q", service, account)
			refusal.Hint = "see your accounts with: curfew status"
		}
		if need, found := a.authorizer.GrantForAccount(s, name, account, source); found {
			refusal.Hint = need.Hint()
		}
		return api.SSHCertificate{}, refusal
	}
	certificate, err := a.sign(ctx, signer.Request{Service: name, Accounts: accounts, Key: public, User: signer.UserOf(&s)})
	if err != nil {
		a.log.Warn("no certificate for SSH", "session", s.ID, "service", name, "error", err)
		return api.SSHCertificate{}, &api.Error{Code: api.CodeUnavailable, Message: "the agent has no certificate for " + service,
			Hint: "try again, and then tell the operator"}
	}
	return api.SSHCertificate{Certificate: strings.TrimSpace(string(ssh.MarshalAuthorizedKey(certificate))),
		Accounts: accounts, Expires: time.Unix(int64(certificate.ValidBefore), 0).UTC()}, nil
}

// findService returns the name under which this node serves a service with accounts for SSH.
func (a *sshAccounts) findService(service string) (name string, err error) {
	s, name := a.config.Load().FindService(service)
	switch {
	case s == nil:
		return "", &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("this node has no service %.128q", service),
			Hint: "see your services with: curfew status"}
	case s.Protocol != config.ProtocolSSH, len(s.Accounts) == 0:
		return "", &api.Error{Code: api.CodeNoAccounts, Message: service + " has no accounts for SSH"}
	}
	return name, nil
}

func (a *sshAccounts) sign(ctx context.Context, r signer.Request) (*ssh.Certificate, error) {
	signed, err := a.signer.Sign(ctx, r)
	if err != nil {
		return nil, err
	}
	parsed, err := ssh.ParsePublicKey(signed)
	certificate, ok := parsed.(*ssh.Certificate)
	if !ok {
		return nil, errors.Join(errors.New("the answer is no certificate for SSH"), err)
	}
	return certificate, nil
}

// try is proxy.Proxy.TryAccount for SSH. It opens no channel, so nothing runs on the server.
func (a *sshAccounts) try(ctx context.Context, via *proxy.Proxy, s *config.Service, account string,
	user *session.Session) (remedy string, err error) {
	proof, err := a.ownProof(ctx, signer.Request{Service: s.Name, Accounts: []string{account}, User: signer.UserOf(user)})
	if err != nil {
		return "", err
	}
	conn, err := via.DialUpstream(ctx, s.Name)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	offered := []string{"none"} // unless the server asks for more
	client, _, _, err := ssh.NewClientConn(conn, s.Upstream, &ssh.ClientConfig{User: account, Auth: []ssh.AuthMethod{proof},
		Config:          sshAlgorithms(),
		HostKeyCallback: ssh.InsecureIgnoreHostKey(), // the proof is of no use to another server
		AuthCallback: func(c *ssh.ClientAuthContext) (ssh.AuthMethod, error) {
			offered = slices.Clone(c.AllowedMethods)
			return nil, nil
		}})
	if err != nil {
		from := conn.LocalAddr().(*net.TCPAddr).AddrPort().Addr().Unmap()
		if s.Connectors != nil {
			remedy = "check sshd's settings, and that gateway_addresses has the address from which it sees the connector"
		} else if !slices.ContainsFunc(s.GatewayAddresses, func(p netip.Prefix) bool { return p.Contains(from) }) {
			remedy = fmt.Sprintf("add %v to gateway_addresses, unless sshd sees another address", from)
		}
		return remedy, fmt.Errorf("%w: %w", doctor.ErrCertificateRefused, err)
	}
	defer client.Close()
	if others := slices.DeleteFunc(offered, func(method string) bool { return method == "publickey" }); len(others) > 0 {
		return "turn that off in sshd_config",
			fmt.Errorf("the login works, but the server also lets %s in by %s", account, strings.Join(others, ", "))
	}
	return "", nil
}

// sshAlgorithms returns the library's defaults, unless GODEBUG=fips140=only forbids their X25519 and AES-GCM.
func sshAlgorithms() ssh.Config {
	if !fips140.Enforced() {
		return ssh.Config{}
	}
	return ssh.Config{
		KeyExchanges: []string{ssh.KeyExchangeECDHP256, ssh.KeyExchangeECDHP384, ssh.KeyExchangeECDHP521},
		Ciphers:      []string{ssh.CipherAES128CTR, ssh.CipherAES192CTR, ssh.CipherAES256CTR},
	}
}

// ownProof makes a key, and gets a certificate for it.
func (a *sshAccounts) ownProof(ctx context.Context, r signer.Request) (ssh.AuthMethod, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	r.Key = &key.PublicKey
	certificate, err := a.sign(ctx, r)
	if err != nil {
		return nil, err
	}
	plain, err := ssh.NewSignerFromKey(key)
	if err != nil {
		return nil, err
	}
	certified, err := ssh.NewCertSigner(certificate, plain)
	return ssh.PublicKeys(certified), err
}
