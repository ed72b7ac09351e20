// SPDX-License-Identifier: Apache-2.0

// Package pki is a cluster's certificate authority: it issues and verifies node certificates.
//
// A node is identified by its ID, the hash of its public key; names are only for display. Nodes that hold the root key
// are authority nodes, which admit new nodes by token, renew certificates, and remove nodes. The root also signs the
// certificate that a node presents to clients on its main port.
//
// The package owns two files: identity.json (keys, certificates, and tokens) and removed.json (removals). It doesn't
// use the network; its callers carry the requests, responses, and removals.
package pki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"
)

// Lifetimes. Certificates begin a day in the past, for nodes whose clocks differ.
const (
	backdate        = 24 * time.Hour
	rootLifetime    = 20 * 365 * 24 * time.Hour
	nodeLifetime    = 90 * 24 * time.Hour
	gatewayLifetime = 7 * 24 * time.Hour

	renewNode    = 7 * 24 * time.Hour // after issue
	renewGateway = 3 * 24 * time.Hour
	// overdue is the age at which a node certificate counts as not renewed: renewal has failed for a week.
	overdue = 2 * renewNode
)

// Errors of an Identity.
var (
	ErrNotMember    = errors.New("this node doesn't belong to a cluster yet")
	ErrNotAuthority = errors.New("this node is not an authority node")
)

// Config configures an Identity. Now is optional.
type Config struct {
	Dir  string // must exist and be private to this user
	Name string // of this node, for people
	// Hosts returns the host names and addresses of the gateway, or nothing if it has a certificate from elsewhere.
	Hosts func() []string
	Now   func() time.Time // wall clock; nil: time.Now
}

// Identity has the key and the certificates of this node, and the removals in its cluster. It implements mesh.Trust, and is safe
// for concurrent use.
type Identity struct {
	cfg Config

	writing sync.Mutex // held for the whole of a change, including its write to disk

	mu      sync.RWMutex // guards the fields below
	now     *state       // never modified, only replaced
	removed removals
	changed chan struct{}
}

// Open reads the directory, and creates a key if there is none. A new node belongs to no cluster until NewRoot or Join.
func Open(cfg Config) (*Identity, error) {
	i := &Identity{cfg: cfg, changed: make(chan struct{})}
	if i.cfg.Now == nil {
		i.cfg.Now = time.Now
	}
	if err := i.read(); err != nil {
		return nil, fmt.Errorf("open identity: %w", err)
	}
	return i, nil
}

// Reread reads the directory again, which another process has used until now.
func (i *Identity) Reread() error {
	i.writing.Lock()
	defer i.writing.Unlock()
	fresh, err := Open(i.cfg)
	if err == nil {
		i.publish(func() { i.now, i.removed = fresh.now, fresh.removed })
	}
	return err
}

func (i *Identity) read() error {
	info, err := os.Stat(i.cfg.Dir)
	if err != nil {
		return err
	}
	if !info.IsDir() || info.Mode().Perm()&0o077 != 0 {
		return fmt.Errorf("%s must be a directory with mode 0700 because it contains keys", i.cfg.Dir)
	}
	if err := format.Claim(i.cfg.Dir); err != nil {
		return err
	}
	if i.now, err = readState(i.cfg.Dir); err != nil {
		return err
	}
	if i.now == nil {
		if i.now, err = newState(); err != nil {
			return err
		}
		if err := i.now.write(i.cfg.Dir); err != nil {
			return err
		}
	}
	i.removed, err = readRemovals(i.cfg.Dir, i.now.Root, i.cfg.Now())
	return err
}

// NewRoot creates a cluster with this node as its only member and authority. All nodes and tokens of an earlier cluster become
// invalid here. This node keeps its ID.
func (i *Identity) NewRoot() error { return i.NewRootWithout(nil) }

// NewRootWithout is NewRoot for a node that knows other members, given by Node and Name. They never learn of the new
// root. So MayServe lists them from now on, beside the nodes that it lists already. No crash separates the two changes.
func (i *Identity) NewRootWithout(members []Removal) error {
	return i.change(func(s *state) (*removals, error) {
		replaces := ""
		if s.Root.Certificate != nil {
			replaces = idOf(s.Root.RawSubjectPublicKeyInfo)
		}
		var err error
		if s.Root, s.RootKey, err = newRoot(i.cfg.Now(), replaces); err != nil {
			return nil, err
		}
		s.Tokens = nil

		former := slices.DeleteFunc(slices.Concat(i.MayServe(), members), func(r Removal) bool { return r.Node == s.id() })
		notes := newRemovals(nil, s.Root, i.cfg.Now())
		if err := notes.noteMayServe(former, s.RootKey, i.cfg.Now()); err != nil {
			return nil, err
		}
		return &notes, i.renewSelf(s, true, true)
	})
}

// change calls f with a copy of the state, stores the copy, and uses it from now on. If f returns removals, they replace the
// known ones.
func (i *Identity) change(f func(*state) (*removals, error)) error {
	i.writing.Lock()
	defer i.writing.Unlock()
	next := *i.load()
	replaced, err := f(&next)
	if err != nil {
		return err
	}
	if replaced != nil {
		if err := i.writeBeside(*replaced); err != nil {
			return err
		}
	}
	if err := next.write(i.cfg.Dir); err != nil {
		return err
	}
	i.publish(func() {
		i.now = &next
		if replaced != nil {
			i.removed = *replaced
		}
	})
	return nil
}

// publish calls set under the lock, and closes the channel of Changed.
func (i *Identity) publish(set func()) {
	i.mu.Lock()
	defer i.mu.Unlock()
	set()
	close(i.changed)
	i.changed = make(chan struct{})
}

func (i *Identity) load() *state {
	i.mu.RLock()
	defer i.mu.RUnlock()
	return i.now
}

// ID identifies this node. It changes when the node joins a cluster.
func (i *Identity) ID() string { return i.load().id() }

// Was reports whether this node had an ID before it joined its present cluster.
func (i *Identity) Was(id string) bool { return slices.Contains(i.load().Former, id) }

// Cluster returns the hash of the root certificate in hexadecimal digits; empty: this node belongs to no cluster.
func (i *Identity) Cluster() string { return i.load().cluster() }

// ResetKey returns 32 secret bytes that stay the same as long as the node's ID.
func (i *Identity) ResetKey() [32]byte { return [32]byte(i.load().ResetKey) }

// Certificate implements mesh.Trust. It fails if this node belongs to no cluster or was removed from it.
func (i *Identity) Certificate() (*tls.Certificate, error) {
	if r, removed := i.Removal(i.ID()); removed {
		return nil, &RemovedError{r}
	}
	if own := i.load().own(); own != nil {
		return own, nil
	}
	return nil, ErrNotMember
}

// Gateway returns the certificate of the gateway and the root, or nil if there is none.
func (i *Identity) Gateway() *tls.Certificate { return i.load().gateway() }

// Verify implements mesh.Trust: it returns the ID of the node that a certificate chain belongs to. Only the leaf, which comes
// first, counts. For a removed node the error is a *RemovedError.
func (i *Identity) Verify(chain []*x509.Certificate) (id string, err error) {
	s := i.load()
	if s.Root.Certificate == nil {
		return "", ErrNotMember
	}
	if id, err = verifyNode(chain, s.Root.Certificate, i.cfg.Now()); err != nil {
		return "", err
	}
	if r, removed := i.Removal(id); removed {
		return "", &RemovedError{r}
	}
	return id, nil
}

// Changed implements mesh.Trust: the channel is closed at the next change of certificates or removals.
func (i *Identity) Changed() <-chan struct{} {
	i.mu.RLock()
	defer i.mu.RUnlock()
	return i.changed
}

// Status describes the certificates of a node for operators.
type Status struct {
	Authority bool
	Expires   time.Time // of the node certificate
	Expired   bool      // Expires has passed
	// Overdue is set when the renewal of the node certificate has failed for a week.
	Overdue        bool
	GatewayExpires time.Time // zero: there is no such certificate
}

// Status returns the state of this node's certificates.
func (i *Identity) Status() Status {
	s := i.load()
	if s.Own.Certificate == nil {
		return Status{}
	}
	status := Status{Authority: s.RootKey.PrivateKey != nil, Expires: s.Own.NotAfter, Overdue: age(s.Own, i.cfg.Now()) > overdue}
	status.Expired = i.cfg.Now().After(status.Expires)
	if s.Gateway.Certificate != nil {
		status.GatewayExpires = s.Gateway.NotAfter
	}
	return status
}
