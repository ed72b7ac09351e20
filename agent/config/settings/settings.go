// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package settings defines the configuration that the privileged process sends to the proxy process. The two processes
// can be different versions, so fields may only be added. The proxy process's components read it through Live.
package settings

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/host/servercert"
	"github.com/curfew-proxy/curfew/internal/trust/keyhome"
	"github.com/curfew-proxy/curfew/internal/util/textfile"
)

// Proxy is the configuration of the proxy process, with the contents of the files that it names. The proxy's user cannot
// read those. It travels as JSON in enforcer.Settings.
type Proxy struct {
	*config.Config `json:"config"`
	FileContents   map[string][]byte `json:"files"` // by path, as the configuration spells it
	Join           string            `json:"join"`  // the token of a cluster to join, or empty
	// Fixed names the keys of the file whose new values need a restart of both processes. Config has the old values.
	Fixed []string `json:"fixed"`
	// TokenKey encrypts providers' tokens on the disk.
	TokenKey []byte `json:"token_key"`
	Version  int    `json:"version"`

	Host keyhome.Host `json:"host"`
	// Renewal is nil in the settings of a start, a reload or an upgrade.
	Renewal *Renewal `json:"renewal,omitempty"`
	// Authorities has the fingerprint of each service's authority, by config.Service.Key.
	// The authorities' keys stay in the privileged process.
	Authorities map[string]string `json:"authorities,omitempty"`
	// Owner is the user of the privileged process. It is 0 unless the agent runs without root.
	Owner uint32 `json:",omitzero"`
	// PasswordProblems says why password files are missing from FileContents. Renewal replaces it.
	PasswordProblems []string `json:"password_problems,omitempty"`
	// InPod means that the agent runs in Kubernetes, where hints name other commands.
	InPod bool `json:"in_pod,omitempty"`

	givenName string // Name before UseName: the explicit one, or that of the host
}

// Renewal has the operator's certificates and the passwords of accounts, as the privileged process has found them since
// the last reload. They are apart from Proxy.FileContents, because other keys can name the same files, and those wait
// for a reload.
type Renewal struct {
	Pairs    []servercert.Pair `json:"pairs"`    // one for each of Config.AllCertificates
	Problems []string          `json:"problems"` // why changed files are not in use

	Passwords        map[string]string `json:"passwords,omitempty"` // by path
	PasswordProblems []string          `json:"password_problems,omitempty"`
}

// version is the version of Proxy in JSON.
const version = 1

// TokenKeySize is the length of Proxy.TokenKey in bytes.
const TokenKeySize = 32

// WallOffsetEnv sets the wall clock of an agent wrong, for tests: a duration. A change of it counts as a step.
const WallOffsetEnv = "CURFEW_TEST_WALL_OFFSET"

// New reads the files that c names. A password file that cannot be used is no error: see Proxy.PasswordProblems.
func New(c *config.Config) (*Proxy, error) {
	r := &Proxy{Config: c, FileContents: map[string][]byte{}, Version: version}
	var errs []error
	passwordUsers := c.PasswordUsers()
	for _, path := range slices.Compact(c.Files()) {
		if users := passwordUsers[path]; users != nil {
			if _, err := config.ReadPassword(path); err != nil {
				r.PasswordProblems = append(r.PasswordProblems, NoPassword(users, err))
				continue
			}
		}

		content, err := readFile(c, path)
		if passwordUsers[path] == nil { // the watch reports a password file that has just gone
			errs = append(errs, err)
		}
		r.FileContents[path] = content
	}
	return r, errors.Join(errs...)
}

// readFile returns the decoded contents of a file that c names.
func readFile(c *config.Config, path string) ([]byte, error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}

	if slices.ContainsFunc(c.Providers, func(p config.Provider) bool { return p.MetadataFile == path }) {
		return textfile.Decode(content), nil
	}
	if content, err = textfile.DecodeKey(content); err != nil {
		return nil, fmt.Errorf("%s %w", path, err)
	}
	return content, nil
}

// NoPassword returns the problem of a file from which the agent has no password. Users are from Config.PasswordUsers.
func NoPassword(users []string, why error) string {
	return fmt.Sprintf("%v; this disables %s", why, strings.Join(users, ", "))
}

// Read reads what the privileged process wrote.
func Read(f io.Reader) (*Proxy, error) {
	r := &Proxy{}
	err := json.NewDecoder(f).Decode(r)
	if r.Version > version {
		return nil, fmt.Errorf("read configuration: version %d is from a newer Curfew: restart the agent", r.Version)
	}
	if err != nil {
		return nil, fmt.Errorf("read configuration: %w", err)
	}
	if r.Config == nil {
		return nil, errors.New("read configuration: it is empty")
	}
	r.givenName = r.Name
	return r, nil
}

// HasTokens reports whether the proxy process handles tokens from providers or other issuers. Secrets from files don't
// count, because they stay in memory anyway.
func (r *Proxy) HasTokens() bool {
	return len(r.Providers) > 0 || slices.ContainsFunc(r.Machines, func(m config.Machine) bool { return m.TokenFile == "" })
}

// Password returns the password that is to be used, by the path of its file. It is empty if there is none.
func (r *Proxy) Password(path string) string {
	if r.Renewal != nil && r.Renewal.Passwords[path] != "" {
		return r.Renewal.Passwords[path]
	}
	return config.PasswordIn(r.FileContents[path])
}

// Certificates returns the operator's certificates that are to be used.
func (r *Proxy) Certificates() (current Renewal) {
	if r.Renewal != nil {
		return *r.Renewal
	}
	current.PasswordProblems = r.PasswordProblems
	for _, t := range r.AllCertificates() {
		current.Pairs = append(current.Pairs,
			servercert.Pair{Certificate: r.FileContents[t.Certificate], Key: r.FileContents[t.Key]})
	}
	return current
}

// MarkPath returns the path of store.Config.Mark. It is beside the state directory, so a backup of that does not have it.
func MarkPath(state string) string { return filepath.Clean(state) + ".mark" }

// KeepFixed gives c the values that the privileged process started with, and returns the names of the keys that differed. A proxy
// process that started with other values would not find its state.
func KeepFixed(c, initial *config.Config) (changed []string) {
	for _, k := range []struct {
		name     string
		now, old *string
	}{
		{"name", &c.Name, &initial.Name}, {"state", &c.State, &initial.State},
		{"run", &c.Run, &initial.Run}, {"user", &c.User, &initial.User},
		{"control_socket", &c.ControlSocket, &initial.ControlSocket}, {"enforcement", &c.Enforcement, &initial.Enforcement},
		{"audit.dir", &c.Audit.Dir, &initial.Audit.Dir},
	} {
		if *k.now != *k.old {
			changed = append(changed, k.name)
			*k.now = *k.old
		}
	}
	return changed
}
