// SPDX-License-Identifier: Apache-2.0

package config

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"

	"github.com/curfew-proxy/curfew/internal/service/protocols"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/trust/authority"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/internal/util/lazy"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// Account is an account at the server of a service. The agent logs its users in.
type Account struct {
	Name  string `yaml:"name" required:"true"`
	Allow string `yaml:"allow" required:"true"` // CEL; the rule of the service must hold, too
	// PasswordFile has the proof of the account. Without it, the proof is a certificate of the service's authority.
	PasswordFile string `yaml:"password_file" file:"password"`
}

// Limits of accounts: OpenSSH's for the principals of a certificate, and PostgreSQL's for a name in bytes.
const (
	MaxAccounts    = 256
	MaxAccountName = 63
)

// SignerSocket is the socket in Config.Run at which the proxy process asks for certificates.
const SignerSocket = "sign.sock"

// contentAuthority is the tag of a file that the proxy process must never get.
const contentAuthority = "authority"

// CertificateAccounts returns the names of the accounts without a password.
func (s *Service) CertificateAccounts() (names []string) {
	for _, a := range s.Accounts {
		if a.PasswordFile == "" {
			names = append(names, a.Name)
		}
	}
	return names
}

// ReadAuthority reads AuthorityFile.
func (s *Service) ReadAuthority() (*authority.Authority, error) {
	content, err := readSecret(s.AuthorityFile)
	if err != nil {
		return nil, err
	}
	a, err := authority.Parse(content)
	if err != nil {
		return nil, fmt.Errorf("%s is not a CA: %w", s.AuthorityFile, err)
	}
	return a, nil
}

// readSecret is document.readFile for a file that may have changed since Load.
func readSecret(path string) ([]byte, error) {
	if fi, err := os.Stat(path); err == nil && !fi.Mode().IsRegular() { // opening a pipe would block
		return nil, errors.New(path + " is not a regular file")
	}
	d := newDocument("", "")
	content := d.readFile("file", path, true)
	return content, d.firstProblem()
}

func (d *document) firstProblem() error {
	if len(d.problems) == 0 {
		return nil
	}
	return errors.New(d.problems[0].Message)
}

// accountName has only characters that mean nothing in a shell, in a certificate's subject, or within quotes in SQL.
var accountName = lazy.Regexp(`^[A-Za-z0-9_][A-Za-z0-9_.@-]*$`)

// checkAccounts checks the keys of a service that are about accounts.
func (d *document) checkAccounts(key string, s *Service) {
	for i, a := range s.Accounts {
		key := fmt.Sprintf("%s.accounts[%d]", key, i)
		if a.Name != "" && (!accountName().MatchString(a.Name) || len(a.Name) > MaxAccountName) {
			d.wrong(key+".name", fmt.Sprintf("%q is not a valid account name", a.Name),
				fmt.Sprintf("use up to %d letters, digits, and _ . @ -", MaxAccountName))
		}
		if a.Allow != "" {
			d.checkPolicy(key+".allow", a.Allow, PlainRule)
		}
		if a.PasswordFile != "" && s.Protocol == ProtocolSSH {
			d.wrongKey(key+".password_file", "SSH is encrypted end to end, so the agent can't supply a password",
				"delete this key, and the account will use a certificate")
		}
	}
	d.checkUnique(key+".accounts", "account", len(s.Accounts), func(i int) string { return s.Accounts[i].Name })
	if len(s.Accounts) > 0 {
		d.checkWayToAccounts(key, s)
	}
	d.checkAuthorityKeys(key, s)
}

// checkWayToAccounts refuses the settings with which the agent cannot log in, or cannot do so safely.
func (d *document) checkWayToAccounts(key string, s *Service) {
	protocol := protocols.Named(s.Protocol)
	switch {
	case !protocol.Accounts:
		others := protocols.NamesWhere(func(p protocols.Protocol) bool { return p.Accounts })
		d.wrongKey(key+".accounts", "the agent cannot log in with protocol: "+s.Protocol,
			"set protocol: "+listing.Series(others, "or")+", or delete this key")
	case len(s.Accounts) > MaxAccounts:
		d.wrongKey(key+".accounts", fmt.Sprintf("there are more than %d", MaxAccounts), "have users share accounts")
	case s.Passthrough:
		d.wrongKey(key+".passthrough", "the agent can't log in to accounts through a client's own "+
			"TLS connection", "delete the line")
	case len(s.PlainListen) > 0:
		d.wrongKey(key+".plain_listen", "with accounts, a source address alone would be enough to "+
			"access the server", "delete the key")
	case !protocol.Database, s.UpstreamTLS != nil:
	case len(s.CertificateAccounts()) > 0:
		d.wrongKey(key+".accounts", "a certificate requires TLS to the server", "add upstream_tls: {ca: FILE}")
	case !servicename.IsLoopback(s.Upstream) && dialout.Network(s.Upstream) == "tcp":
		d.wrongKey(key+".accounts", "a password requires TLS unless the server "+
			"is on loopback", "add upstream_tls: {ca: FILE}")
	}
}

// checkAuthorityKeys checks that authority_file and gateway_addresses are there exactly if they are used.
func (d *document) checkAuthorityKeys(key string, s *Service) {
	signs := len(s.CertificateAccounts()) > 0
	switch {
	case signs && s.AuthorityFile == "":
		d.wrongKey(key+".accounts", "an account without password_file requires the service to have an authority_file",
			"create one with: curfew authority create FILE")
	case !signs && s.AuthorityFile != "":
		d.wrongKey(key+".authority_file", "no account uses it", "add accounts without password_file, or delete the line")
	}
	switch forSSH := signs && s.Protocol == ProtocolSSH; {
	case forSSH && len(s.GatewayAddresses) == 0:
		d.wrongKey(key+".accounts", "SSH requires gateway_addresses so that certificates don't work from other hosts",
			"list the nodes' addresses as sshd sees them; for sshd on this host, use gateway_addresses: [127.0.0.1]")
	case !forSSH && len(s.GatewayAddresses) > 0:
		d.wrongKey(key+".gateway_addresses", "it only applies to accounts with protocol: ssh", "delete the key")
	}
	for i, network := range s.GatewayAddresses {
		if network.Bits() == 0 {
			d.warnOf(fmt.Sprintf("%s.gateway_addresses[%d]", key, i),
				fmt.Sprintf("with %s, users can use their certificates to bypass Curfew", network), "list only the nodes")
		}
	}
}

// checkAuthorities checks that each authority serves one service, and stays out of reach of the proxy process.
func (d *document) checkAuthorities(c *Config, hooks Hooks) {
	const create = "create one with: curfew authority create FILE"
	serviceOf := map[string]string{} // by fingerprint
	for i := range c.Services {
		s, key := &c.Services[i], fmt.Sprintf("services[%d].authority_file", i)
		if s.AuthorityFile == "" || d.bad[key] || d.unchecked[key] {
			continue
		}
		a, err := s.ReadAuthority()
		if err != nil {
			d.wrong(key, err.Error(), create)
			continue
		}
		if other, shared := serviceOf[a.Fingerprint()]; shared {
			d.wrong(key, "the "+other+" service has the same CA, so a certificate for one would work for both", create)
		}
		serviceOf[a.Fingerprint()] = s.Name
		d.checkOutOfReach(key, s.AuthorityFile, c, hooks)
	}
	if len(serviceOf) > 0 && len(filepath.Join(c.Run, SignerSocket)) > maxSocketPath {
		d.wrong("run", "the path is too long for the socket that accounts require", "choose a shorter one")
	}
}

func (d *document) checkOutOfReach(key, path string, c *Config, hooks Hooks) {
	if within(c.State, path) {
		d.wrong(key, path+" is in the state directory, which belongs to the proxy's user", "move it to /etc/curfew")
	}
	if hooks.CheckUser {
		if uid, gid, err := LookupUser(c.User); err == nil && readableBy(path, uid, gid) {
			d.wrong(key, "the proxy's user can read "+path, "run chown root "+path+" && chmod 0600 "+path)
		}
	}
	secret, _ := os.ReadFile(path) // ReadAuthority has read it
	c.eachFile(func(other, content string, file reflect.Value) {
		if content != contentAuthority && hasContent(file.String(), secret) {
			d.wrong(other, file.String()+" contains a CA's private key, which the proxy process must not have",
				"use another file; the server's own CA belongs in upstream_tls")
		}
	})
}

func hasContent(path string, want []byte) bool {
	if fi, err := os.Stat(path); err != nil || fi.Size() != int64(len(want)) || !fi.Mode().IsRegular() {
		return false
	}
	content, err := os.ReadFile(path)
	return err == nil && bytes.Equal(content, want)
}
