// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package sshaccounts obtains the certificates that SSH clients use to log in to the accounts that policy allows.
package sshaccounts

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/curfew-proxy/curfew/agent/accounts/signer"
	"github.com/curfew-proxy/curfew/agent/accounts/sshcerts"
	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// Issuer asks policy and then the signer. It is safe for concurrent use.
type Issuer struct {
	Settings   *settings.Live
	Log        *slog.Logger
	Signer     *signer.Client
	Authorizer *authz.Authorizer
	Records    *sshcerts.Exchange
	// Admit returns an error while this node must not serve a service.
	Admit func(service string) error
}

// Grants implements proxy.AccountPolicy. An SSH connection gets only the accounts for which its user holds a
// certificate, so that the end of another one does not cut it.
func (a *Issuer) Grants(s session.Session, service string, from netip.AddrPort) ([]session.Grant, string, error) {
	settings := a.Settings.Load().ServiceOf(service)
	hasChoice := settings != nil && settings.Protocol == config.ProtocolSSH && len(settings.Accounts) > 1
	knowsCertificates := hasChoice && a.Records.Swap(s, service)

	grants, decision, err := a.Authorizer.Grants(s, service, from)
	if err == nil && knowsCertificates {
		grants = a.Records.Narrow(s, service, from, grants)
	}
	return grants, decision, err
}

// Sign returns a certificate for the key of a live session. The empty account means all accounts of the session. Errors
// are *api.Error.
func (a *Issuer) Sign(ctx context.Context, s session.Session, key crypto.PublicKey, service, account string,
	source netip.AddrPort) (api.SSHCertificate, error) {
	name, err := a.findService(service)
	if err != nil {
		return api.SSHCertificate{}, err
	}
	public, ok := key.(*ecdsa.PublicKey)
	if !ok || public.Curve != elliptic.P256() {
		return api.SSHCertificate{}, &api.Error{Code: api.CodeBadRequest,
			Message: "an SSH certificate requires a session with a P-256 key", Hint: "sign in with `curfew login`"}
	}
	if err := a.Admit(name); err != nil {
		return api.SSHCertificate{}, &api.Error{Code: api.CodeUnavailable, Message: err.Error(), Hint: "try again later"}
	}
	accounts, err := a.Records.Issue(s, name, account, source)
	if session.ReasonOf(err) == session.ReasonStepUp {
		return api.SSHCertificate{}, &api.Error{Code: api.CodeStepUp, Message: service +
			" requires a stronger or more recent sign-in",
			Hint: "run `curfew login --service " + shell.Quote(service) + "`"}
	} else if err != nil {
		a.Log.Debug("no SSH certificate", "session", s.ID, "service", name, "error", err)
		refusal := &api.Error{Code: api.CodeForbidden, Message: "policy doesn't allow you to use any account on " + service,
			Hint: "ask your administrator for one"}
		if account != "" {
			refusal.Message = fmt.Sprintf("you aren't allowed to use %s as %.64q", service, account)
			refusal.Hint = "list your accounts with: curfew status"
		}
		if need, found := a.Authorizer.GrantForAccount(s, name, account, source); found {
			refusal.Hint = need.Hint()
		}
		return api.SSHCertificate{}, refusal
	}
	certificate, err := a.sign(ctx, signer.Request{Service: name, Accounts: accounts, Key: public, User: signer.UserOf(&s)})
	if err != nil {
		a.Log.Warn("no SSH certificate", "session", s.ID, "service", name, "error", err)
		return api.SSHCertificate{}, &api.Error{Code: api.CodeUnavailable, Message: "the agent has no certificate for " + service,
			Hint: "try again, and contact your administrator if that doesn't help"}
	}
	return api.SSHCertificate{Certificate: strings.TrimSpace(string(ssh.MarshalAuthorizedKey(certificate))),
		Accounts: accounts, Expires: time.Unix(int64(certificate.ValidBefore), 0).UTC()}, nil
}

// findService returns the name under which this node serves a service with accounts for SSH.
func (a *Issuer) findService(service string) (name string, err error) {
	s, name := a.Settings.Load().FindService(service)
	switch {
	case s == nil:
		return "", &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("this node has no service named %.128q", service),
			Hint: "list your services with: curfew status"}
	case s.Protocol != config.ProtocolSSH, len(s.Accounts) == 0:
		return "", &api.Error{Code: api.CodeNoAccounts, Message: service + " has no SSH accounts"}
	}
	return name, nil
}

func (a *Issuer) sign(ctx context.Context, r signer.Request) (*ssh.Certificate, error) {
	signed, err := a.Signer.Sign(ctx, r)
	if err != nil {
		return nil, err
	}
	parsed, err := ssh.ParsePublicKey(signed)
	certificate, ok := parsed.(*ssh.Certificate)
	if !ok {
		return nil, errors.Join(errors.New("the response is not an SSH certificate"), err)
	}
	return certificate, nil
}

// OwnProof makes a key, and gets a certificate for it.
func (a *Issuer) OwnProof(ctx context.Context, r signer.Request) (ssh.AuthMethod, error) {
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
