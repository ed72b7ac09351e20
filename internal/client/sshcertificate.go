// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/base64"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Files of a Store for ssh. They belong to KeyFile, and go with it.
const (
	sshPublicKeyFile  = KeyFile + ".pub" // for settings of earlier releases, which name KeyFile
	sshCertificateDir = "ssh"
)

// ErrNoAccounts means that a service has no accounts, so that users log in at its server themselves.
var ErrNoAccounts = errors.New("the service has no accounts")

// SSHCertificatePath returns the path of the certificate for a host, by the name that the user gives to ssh.
func (s *Store) SSHCertificatePath(host string) string {
	return s.Path(filepath.Join(sshCertificateDir, host+"-cert.pub"))
}

// SSHAccountCertificatePath is SSHCertificatePath for the logins to one account. Logins to others can run at once.
func (s *Store) SSHAccountCertificatePath(host, account string) string {
	return s.SSHCertificatePath(host + "@" + account)
}

// SSHKeyPath returns the path of a copy of the session's key, for the certificate of a host. Libraries such as Paramiko
// cannot read KeyFile, and look for the certificate only beside the key.
func (s *Store) SSHKeyPath(host string) string {
	return s.Path(filepath.Join(sshCertificateDir, host))
}

// SSHAccounts returns the user's accounts at a host, as last stored by SSHCertificate or SetSSHAccounts. The result
// is nil only if they are unknown.
func (s *Store) SSHAccounts(host string) []string {
	if !serviceName().MatchString(host) {
		return nil
	}

	var accounts []string
	_ = s.readJSON(sshAccountsFile(host), &accounts) // without the file, there are none
	return accounts
}

// SetSSHAccounts stores the user's accounts at a host.
func (s *Store) SetSSHAccounts(host string, accounts []string) error {
	if !serviceName().MatchString(host) {
		return fmt.Errorf("%q is not a valid service name", host)
	}
	if stored := s.SSHAccounts(host); stored != nil && slices.Equal(accounts, stored) {
		return nil
	}
	return s.writeJSON(sshAccountsFile(host), append([]string{}, accounts...))
}

// Accounts returns the accounts that the rules gave the session when the tunnel was opened.
func (t *Tunnel) Accounts() []string { return t.settings.AccountNames() }

// AccountsWithGrant returns the further accounts that a grant would give.
func (t *Tunnel) AccountsWithGrant() (names []string) {
	for _, need := range t.settings.GrantNeeds() {
		names = append(names, need.Account)
	}
	return names
}

// sshAccountsFile lists the accounts for a host. Behind a connector, a certificate's principals are not their names. No
// host has an @ in its name.
func sshAccountsFile(host string) string {
	return filepath.Join(sshCertificateDir, host+"@accounts.json")
}

// SSHCertificate gets a certificate for all accounts of the session from a node of the service, and stores it at the
// SSHCertificatePath of host. Several processes can do that at once. The error can be ErrNoAccounts or an *EndedError.
func (t *Tunnel) SSHCertificate(ctx context.Context, host string) (cert api.SSHCertificate, err error) {
	return t.sshCertificate(ctx, host, "")
}

// SSHCertificateAs is Tunnel.SSHCertificate for one account, with its SSHAccountCertificatePath. The end of another
// account then cuts no login. The empty name certifies all accounts.
func (a *Agent) SSHCertificateAs(ctx context.Context, service, host, account string) (api.SSHCertificate, error) {
	if account != "" && !accountName().MatchString(account) {
		return api.SSHCertificate{}, &api.Error{Code: api.CodeBadRequest,
			Message: fmt.Sprintf("%q is not a valid account name", account), Hint: "list your accounts with: curfew status"}
	}
	signedIn, err := a.SignedIn()
	if err != nil {
		return api.SSHCertificate{}, err
	}

	withAccounts := api.Service{Name: service, Accounts: &[]string{}}
	return newTunnel(signedIn, withAccounts, io.Discard).sshCertificate(ctx, host, account)
}

// AskEarly starts a request to a service's node, while the caller still looks the service up. The caller must then call
// wait, which returns the error of the request. Holds is false if the request must be repeated, because it has relied
// on a session or a catalog that was out of date.
func (a *Agent) AskEarly(service string, request func() error) (wait func() (holds bool, err error)) {
	session, _ := a.Store.LoadSession() // without one, the request fails
	known := a.Store.loadCluster()
	answer := make(chan error, 1)
	go func() { answer <- request() }()

	return func() (bool, error) {
		err := <-answer
		if now, _ := a.Store.LoadSession(); now.ID != session.ID {
			return false, err
		}

		v := a.Store.loadCluster()
		was, _ := known.find(service, a.Named())
		is, _ := v.find(service, a.Named())
		sameServer := was.Name == is.Name && was.Server == is.Server && slices.Equal(was.Nodes, is.Nodes)
		return v == known || err == nil && sameServer, err
	}
}

func (t *Tunnel) sshCertificate(ctx context.Context, host, account string) (cert api.SSHCertificate, err error) {
	if !serviceName().MatchString(host) {
		return cert, fmt.Errorf("%q is not a valid service name", host)
	}
	path := api.PathSSHCertificate
	if account != "" {
		path += "?account=" + url.QueryEscape(account)
	}

	node := t.agent.via(t.agent.toService(t.service))
	defer node.http.CloseIdleConnections()
	err = node.do(ctx, http.MethodPost, path, api.SSHCertificateRequest{Service: t.service}, &cert)
	e, _ := errors.AsType[*api.Error](err)
	switch {
	case err == nil:
		return cert, t.agent.saveSSHCertificate(host, account, cert)
	case e != nil && (e.Code == api.CodeNoAccounts || t.settings.Accounts == nil):
		_ = os.Remove(t.agent.Store.Path(sshAccountsFile(host))) // earlier accounts would hide the user's own keys
		return cert, ErrNoAccounts
	}
	return cert, t.agent.explain(ctx, err)
}

// saveSSHCertificate stores a certificate and the keys for ssh, unless the store has lost the key by now.
func (a *Agent) saveSSHCertificate(host, account string, cert api.SSHCertificate) error {
	public, err := a.sshPublicKey()
	if err != nil {
		return err
	}
	private, err := a.sshPrivateKey()
	if err != nil {
		return err
	}
	defer clear(private)

	defer a.Store.lockKey()()
	if now, err := a.Store.LoadKey(); err != nil {
		return err
	} else if !bytes.Equal(now.Certificate[0], a.cert.Certificate[0]) {
		return &api.Error{Code: api.CodeUnavailable, Message: "you just signed in again", Hint: "try again"}
	}
	if err := a.Store.write(sshPublicKeyFile, public); err != nil {
		return err
	}

	// Without this, ssh finds the key of a certificate only if their names are alike.
	if err := writeFile(a.Store.SSHKeyPath(host)+".pub", public); err != nil {
		return err
	}

	// A replaced file would leave the key in blocks that no wipe reaches.
	if stored, _ := os.ReadFile(a.Store.SSHKeyPath(host)); !bytes.Equal(stored, private) {
		if err := writeFile(a.Store.SSHKeyPath(host), private); err != nil {
			return err
		}
	}
	return a.Store.writeSSHCertificate(host, account, cert)
}

// writeSSHCertificate writes the files of a certificate. The empty account means all.
//
// Some programs look only beside the key, so the last certificate is there, too. But one for all accounts keeps that
// place for a minute: its program may not have read it yet.
func (s *Store) writeSSHCertificate(host, account string, cert api.SSHCertificate) error {
	line := []byte(strings.TrimSpace(cert.Certificate) + "\n")
	reservation := filepath.Join(sshCertificateDir, host+"@all.json")
	if account == "" {
		return errors.Join(s.SetSSHAccounts(host, cert.Accounts), s.writeJSON(reservation, cert.Expires),
			writeFile(s.SSHCertificatePath(host), line))
	}

	if err := writeFile(s.SSHAccountCertificatePath(host, account), line); err != nil {
		return err
	}
	var reserved time.Time
	_ = s.readJSON(reservation, &reserved) // without the file, the place is free
	if cert.Expires.Sub(reserved) < time.Minute {
		return nil
	}
	return writeFile(s.SSHCertificatePath(host), line)
}

// sshPrivateKey returns the client key in the form of SEC 1, which OpenSSH and the libraries for SSH all read.
func (a *Agent) sshPrivateKey() ([]byte, error) {
	key, err := keyOf(*a.cert)
	if err != nil {
		return nil, err
	}
	der, err := x509.MarshalECPrivateKey(key.private)
	if err != nil {
		return nil, fmt.Errorf("encode client key: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der}), nil
}

// sshPublicKey returns the client key as a line of a .pub file: see RFC 5656, section 3.1.
func (a *Agent) sshPublicKey() ([]byte, error) {
	const kind, curve = "ecdsa-sha2-nistp256", "nistp256"
	key, err := keyOf(*a.cert)
	if err != nil {
		return nil, err
	}
	point, err := key.private.PublicKey.Bytes()
	if err != nil {
		return nil, fmt.Errorf("encode client key: %w", err)
	}
	var wire []byte
	for _, field := range []string{kind, curve, string(point)} {
		wire = append(binary.BigEndian.AppendUint32(wire, uint32(len(field))), field...)
	}
	return []byte(kind + " " + base64.StdEncoding.EncodeToString(wire) + "\n"), nil
}

// removeSSHFiles overwrites and removes the certificates and the keys for ssh.
func (s *Store) removeSSHFiles() error {
	entries, _ := os.ReadDir(s.Path(sshCertificateDir)) // it may be missing
	for _, e := range entries {
		if e.Type().IsRegular() {
			overwrite(s.Path(filepath.Join(sshCertificateDir, e.Name())))
		}
	}

	for _, file := range []string{sshCertificateDir, sshPublicKeyFile} {
		if err := retryInUse(func() error { return os.RemoveAll(s.Path(file)) }); err != nil {
			return fmt.Errorf("remove SSH certificates: %w", err)
		}
	}
	return nil
}
