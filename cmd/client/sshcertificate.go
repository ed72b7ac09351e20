// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Files of a Store for ssh. They belong to KeyFile, and go with it.
const (
	sshPublicKeyFile  = KeyFile + ".pub" // without it, ssh does not find the key of a certificate
	sshCertificateDir = "ssh"
)

// ErrNoAccounts means that a service has no accounts, so that users log in at its server themselves.
var ErrNoAccounts = errors.New("the service has no accounts")

// SSHCertificatePath returns the path of the certificate for a host, by the name that the user gives to ssh.
func (s *Store) SSHCertificatePath(host string) string {
	return s.Path(filepath.Join(sshCertificateDir, host+"-cert.pub"))
}

// SSHCertificate gets a certificate for the session's key from a node of the service, and stores it at the
// SSHCertificatePath of host. Several processes can do that at once. The error can be ErrNoAccounts or an *EndedError.
func (t *Tunnel) SSHCertificate(ctx context.Context, host string) (cert api.SSHCertificate, err error) {
	if !serviceName.MatchString(host) {
		return cert, fmt.Errorf("%q is not the name of a service", host)
	}
	node := t.agent.via(t.agent.toService(t.service))
	defer node.http.CloseIdleConnections()
	err = node.do(ctx, http.MethodPost, api.PathSSHCertificate, api.SSHCertificateRequest{Service: t.service}, &cert)
	e, _ := errors.AsType[*api.Error](err)
	switch {
	case err == nil:
		return cert, t.agent.saveSSHCertificate(host, cert.Certificate)
	case e != nil && (e.Code == api.CodeNoAccounts || !t.hasAccounts): // an earlier release does not know the request
		return cert, ErrNoAccounts
	}
	return cert, t.agent.explain(ctx, err)
}

// saveSSHCertificate stores a certificate and the public key for ssh, unless the store has lost the key by now.
func (a *Agent) saveSSHCertificate(host, certificate string) error {
	public, err := a.sshPublicKey()
	if err != nil {
		return err
	}
	defer a.Store.lockKey()()
	if now, err := a.Store.LoadKey(); err != nil {
		return err
	} else if !bytes.Equal(now.Certificate[0], a.cert.Certificate[0]) {
		return &api.Error{Code: api.CodeUnavailable, Message: "you have just signed in anew", Hint: "try again"}
	}
	if err := a.Store.write(sshPublicKeyFile, public); err != nil {
		return err
	}
	return writeFile(a.Store.SSHCertificatePath(host), []byte(strings.TrimSpace(certificate)+"\n"))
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

// removeSSHFiles removes the certificates and the public key for ssh. They are no secrets.
func (s *Store) removeSSHFiles() error {
	for _, file := range []string{sshCertificateDir, sshPublicKeyFile} {
		if err := retryInUse(func() error { return os.RemoveAll(s.Path(file)) }); err != nil {
			return fmt.Errorf("remove SSH certificates: %w", err)
		}
	}
	return nil
}
