// SPDX-License-Identifier: Apache-2.0

package pki

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
)

const stateFile = "identity.json"

// format covers all files in Config.Dir, also the list of members that agent/cluster keeps there.
var format = atomicfile.Format{Name: "cluster", Version: 1}

// state is the content of identity.json.
type state struct {
	Key        privateKey  `json:"key"`
	ResetKey   []byte      `json:"reset_key"`
	Own        certificate `json:"certificate,omitzero"` // zero: the node belongs to no cluster yet
	Root       certificate `json:"root,omitzero"`
	RootKey    privateKey  `json:"root_key,omitzero"` // zero: the node is not an authority
	Gateway    certificate `json:"gateway,omitzero"`
	GatewayKey privateKey  `json:"gateway_key,omitzero"`
	Tokens     []grant     `json:"tokens,omitempty"`
	Token      string      `json:"token,omitempty"`  // ID of the token with which this node has joined
	Former     []string    `json:"former,omitempty"` // earlier IDs of this node, the latest first

	Retired []Statement `json:"retired,omitempty"` // proofs for Former: see retired.go
}

// maxFormer is how many earlier IDs a node remembers.
const maxFormer = 8

// privateKey and certificate are DER in JSON.
type (
	privateKey  struct{ *ecdsa.PrivateKey }
	certificate struct{ *x509.Certificate }
)

func (k privateKey) MarshalJSON() ([]byte, error) {
	der, err := x509.MarshalECPrivateKey(k.PrivateKey)
	if err != nil {
		return nil, err
	}
	return json.Marshal(der)
}

func (k *privateKey) UnmarshalJSON(text []byte) (err error) {
	var der []byte
	if err = json.Unmarshal(text, &der); err == nil {
		k.PrivateKey, err = x509.ParseECPrivateKey(der)
	}
	return err
}

func (c certificate) MarshalJSON() ([]byte, error) { return json.Marshal(c.Raw) }

func (c *certificate) UnmarshalJSON(text []byte) (err error) {
	var der []byte
	if err = json.Unmarshal(text, &der); err == nil {
		c.Certificate, err = x509.ParseCertificate(der)
	}
	return err
}

// newState returns the state of a new node, which belongs to no cluster.
func newState() (*state, error) {
	key, err := newKey()
	s := &state{Key: key, ResetKey: make([]byte, 32)}
	_, _ = rand.Read(s.ResetKey) // never fails
	return s, err
}

func (s *state) id() string {
	spki, _ := x509.MarshalPKIXPublicKey(&s.Key.PublicKey) // never fails for a key that x509 has parsed or Go has made
	return idOf(spki)
}

// own returns the node certificate; nil: there is none.
func (s *state) own() *tls.Certificate { return s.chain(s.Own, s.Key) }

// gateway returns the gateway certificate; nil: there is none.
func (s *state) gateway() *tls.Certificate { return s.chain(s.Gateway, s.GatewayKey) }

func (s *state) chain(leaf certificate, key privateKey) *tls.Certificate {
	if leaf.Certificate == nil {
		return nil
	}
	return &tls.Certificate{Certificate: [][]byte{leaf.Raw, s.Root.Raw}, PrivateKey: key.PrivateKey, Leaf: leaf.Certificate}
}

func (s *state) cluster() string {
	if s.Root.Certificate == nil {
		return ""
	}
	return hashOf(s.Root.Certificate)
}

// readState returns nil if there is no file.
func readState(dir string) (*state, error) {
	path := filepath.Join(dir, stateFile)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err // the file may be good, so nobody should delete it
	}
	s := &state{}
	err = json.Unmarshal(data, s)
	if err == nil && (s.Key.PrivateKey == nil || len(s.ResetKey) != 32 || s.Own.Certificate != nil && s.Root.Certificate == nil) {
		err = errors.New("it is incomplete")
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w; delete it to join again with a new key", path, err)
	}
	return s, nil
}

func (s *state) write(dir string) error {
	data, err := json.Marshal(s)
	if err != nil {
		return fmt.Errorf("encode identity: %w", err)
	}
	return atomicfile.Write(filepath.Join(dir, stateFile), data)
}
