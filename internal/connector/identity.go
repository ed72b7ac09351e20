// SPDX-License-Identifier: Apache-2.0

//go:build linux

package connector

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
)

const stateFile = "connector.json"

var format = atomicfile.Format{Name: "connector", Version: 1}

// state is the content of stateFile. It is never modified, only replaced.
type state struct {
	Key         []byte           `json:"key"`
	Certificate []byte           `json:"certificate,omitempty"`
	Root        []byte           `json:"root,omitempty"`
	Cluster     string           `json:"cluster,omitempty"`   // the hash of Root
	Addresses   []string         `json:"addresses,omitempty"` // of the last token
	Members     []dialout.Member `json:"members,omitempty"`
	Distrusted  []string         `json:"removed_members,omitempty"` // their IDs, the latest last

	// From the fields above. Only key is set before the connector has joined.
	key        *ecdsa.PrivateKey
	leaf, root *x509.Certificate
	claims     dialout.Claims
}

func (s *state) parse() (err error) {
	if s.key, err = x509.ParseECPrivateKey(s.Key); err != nil || s.Certificate == nil {
		return err
	}
	if s.root, err = x509.ParseCertificate(s.Root); err != nil {
		return err
	}
	if s.leaf, err = x509.ParseCertificate(s.Certificate); err != nil {
		return err
	}
	if !s.key.PublicKey.Equal(s.leaf.PublicKey) {
		return errors.New("the certificate belongs to another key")
	}
	s.claims, err = dialout.Verify(s.leaf, s.root, s.leaf.NotAfter)
	return err
}

func (s *state) certificates() []tls.Certificate {
	if s.leaf == nil {
		return nil
	}
	return []tls.Certificate{{Certificate: [][]byte{s.Certificate}, PrivateKey: s.key, Leaf: s.leaf}}
}

// identity owns the state directory. It is safe for concurrent use.
type identity struct {
	dir *os.File // locked
	now atomic.Pointer[state]

	writing sync.Mutex // held for the whole of a change
	written []byte
}

// openIdentity reads the state, or makes a key.
func openIdentity(dir string) (i *identity, err error) {
	i = new(identity)
	if err = os.MkdirAll(dir, 0o700); err == nil {
		i.dir, err = os.Open(dir)
	}
	if err != nil {
		return nil, problem(err, "use --state to choose a directory that this user can write to")
	}
	if syscall.Flock(int(i.dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) == syscall.EWOULDBLOCK {
		err = problem(errors.New("another connector is using "+dir), "use --state to give each connector its own directory")
	} else if err = format.Claim(dir); err == nil {
		err = i.read()
	}
	if err != nil {
		i.close()
		return nil, err
	}
	return i, nil
}

func (i *identity) close() { i.dir.Close() }

func (i *identity) path() string { return filepath.Join(i.dir.Name(), stateFile) }

func (i *identity) read() (err error) {
	s := new(state)
	i.now.Store(s)
	i.written, err = os.ReadFile(i.path())
	if errors.Is(err, fs.ErrNotExist) {
		return i.makeKey()
	} else if err != nil {
		return err
	}
	return s.decode(i.written, i.path())
}

// decode fills the state from the content of the file at path.
func (s *state) decode(content []byte, path string) error {
	err := json.Unmarshal(content, s)
	if err == nil {
		err = s.parse()
	}
	if err != nil {
		return problem(fmt.Errorf("%s is corrupt: %w", path, err), "delete it and join again")
	}
	return nil
}

// hasJoined reports whether the connector has a valid certificate.
func (s *state) hasJoined() bool { return s.leaf != nil && time.Now().Before(s.leaf.NotAfter) }

// Membership is what a connector has stored about its place in a cluster. It may have been removed since.
type Membership struct {
	Joined bool           `json:"joined"`
	Name   string         `json:"name,omitempty"`
	Labels dialout.Labels `json:"labels,omitempty"`
}

// ReadMembership reads the state directory of a connector, which may be running. It changes nothing.
func ReadMembership(dir string) (Membership, error) {
	path := filepath.Join(dir, stateFile)
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Membership{}, nil
	}
	if err != nil {
		return Membership{}, problem(err, "use an account that can read it, or choose another directory with --state")
	}

	var s state
	if err := s.decode(content, path); err != nil || !s.hasJoined() {
		return Membership{}, err
	}
	return Membership{Joined: true, Name: s.claims.Name, Labels: s.claims.Labels}, nil
}

// makeKey stores a new key. That comes before the join, so a lost answer does not lose the name.
func (i *identity) makeKey() error {
	fresh, err := i.now.Load().withNewKey()
	if err != nil {
		return err
	}
	return i.change(func(s *state) { *s = *fresh })
}

// withNewKey returns a state that has not joined yet.
func (s *state) withNewKey() (*state, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}

	der, err := x509.MarshalECPrivateKey(key)
	return &state{Key: der, key: key, Distrusted: s.Distrusted}, err
}

// change calls f with a copy of the state. It uses a valid result, also if the disk fails.
func (i *identity) change(f func(*state)) error {
	i.writing.Lock()
	defer i.writing.Unlock()
	next := *i.now.Load()
	f(&next)
	body, _ := json.Marshal(next) // strings and bytes: never fails
	if bytes.Equal(body, i.written) {
		return nil
	}
	if err := next.parse(); err != nil {
		return err
	}
	i.now.Store(&next)
	if err := atomicfile.Write(i.path(), body); err != nil {
		return err
	}
	i.written = body
	return nil
}
