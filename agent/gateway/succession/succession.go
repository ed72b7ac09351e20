// SPDX-License-Identifier: Apache-2.0

// Package succession migrates users from one main port certificate to the next. An authority node endorses its own
// certificate, every node passes the endorsements on, and the administrator is told who can't follow them. The package
// never changes a certificate.
package succession

import (
	"context"
	"crypto/x509"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/gateway/catalog"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/endorsement"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
	"github.com/curfew-proxy/curfew/internal/util/throttle"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	signEvery = 24 * time.Hour
	lookEvery = time.Hour   // without a change
	pause     = time.Second // between two looks of Run, each of which can build a catalog
)

// Member is this node, as a member of the catalog.
type Member interface {
	// Shown returns what its gateway shows now. Each change of that must also change the catalog.
	Shown() Gateway
	// Publish tells the other members that Own has changed. It must not block.
	Publish()
}

// Config has what a Keeper needs from the other parts.
type Config struct {
	State string // the state directory
	Node  *pki.Identity
	Clock session.Clock
	Log   *slog.Logger

	Catalog *catalog.Source
	Member  Member
}

// Keeper has the endorsements of a cluster, and the last change of this node's certificate. It is safe for concurrent
// use.
type Keeper struct {
	cfg      Config
	own      atomic.Pointer[signed] // nil: this node is no authority
	retryLog throttle.Log

	looking sync.Mutex // held for a whole look; guards the field below
	last    view
}

type signed struct {
	*endorsement.Endorsement
	text string
}

// view is the result of a look. Strangers can ask for it, so it is reused until something changes.
type view struct {
	catalog   *catalog.Catalog
	authority bool
	at        time.Time

	gateway      Gateway
	endorsements []signed
	history      history
}

// New returns a Keeper.
func New(c Config) *Keeper { return &Keeper{cfg: c} }

// Own returns the endorsement of this node for its offer, or "". It does not block.
func (k *Keeper) Own() string {
	if own := k.own.Load(); own != nil {
		return own.text
	}
	return ""
}

// Endorsements returns api.AgentInfo.Endorsements.
func (k *Keeper) Endorsements() (list []string) {
	for _, e := range k.look().endorsements {
		list = append(list, e.text)
	}
	return list
}

// Run keeps Own up to date until ctx is done.
func (k *Keeper) Run(ctx context.Context, catalogChanged <-chan struct{}) error {
	for {
		nodeChanged := k.cfg.Node.Changed()
		k.look()

		if !wait.For(ctx, pause) {
			return nil
		}

		select {
		case <-ctx.Done():
			return nil
		case <-nodeChanged:
		case <-catalogChanged:
		case <-time.After(lookEvery):
		}
	}
}

// Update passes a new certificate on at once. Behind a balancer, clients may ask any member about it.
func (k *Keeper) Update() { k.look() }

func (k *Keeper) look() view {
	k.looking.Lock()
	defer k.looking.Unlock()

	v := view{catalog: k.cfg.Catalog.Get(), authority: k.cfg.Node.Status().Authority, at: k.cfg.Clock.Wall().Round(0)}
	sameRole := v.authority == k.last.authority && k.root() == k.last.history.Now.Root
	if sameRole && v.catalog == k.last.catalog && v.at.Sub(k.last.at).Abs() < lookEvery {
		return k.last
	}

	v.gateway = k.cfg.Member.Shown()
	if v.authority {
		if err := k.endorse(v); err != nil {
			k.retryLog.Error(k.cfg.Log, "certificate not endorsed: clients cannot follow a change of it", "error", err)
		}
	}
	v.endorsements = k.collect(v)
	v.history = k.remember(v, k.last.history)

	k.last = v
	return v
}

// root returns the fingerprint of the cluster's root.
func (k *Keeper) root() api.Fingerprint { return api.FingerprintOf(k.cfg.Node.Root()) }

// endorse signs and publishes an endorsement, unless the last one still holds.
func (k *Keeper) endorse(v view) error {
	next := &endorsement.Endorsement{Anchor: v.gateway.Anchor.Raw, Host: hostOf(v.gateway.Address),
		Partial: v.catalog.AnchorsDiffer(), Issued: v.at.UTC()}
	last := k.own.Load()
	if last != nil && last.Signer() == k.root() && last.says(next) && v.at.Sub(last.Issued).Abs() < signEvery {
		return nil
	}

	der, err := k.cfg.Node.RootKey()
	if err != nil {
		return err
	}
	key, err := x509.ParseECPrivateKey(der)
	if err != nil {
		return err
	}
	text, err := next.Sign(key)
	if err != nil {
		return err
	}
	next, err = endorsement.Parse(text, v.at)
	if err != nil {
		return err
	}

	k.own.Store(&signed{next, text})
	k.cfg.Member.Publish()
	return nil
}

// says reports whether two endorsements differ only in their time and signer.
func (s *signed) says(e *endorsement.Endorsement) bool {
	return slices.Equal(s.Anchor, e.Anchor) && s.Host == e.Host && s.Partial == e.Partial
}

// collect returns the newest of each kind among the valid endorsements. This node's own kind is the first.
func (k *Keeper) collect(v view) (list []signed) {
	for _, text := range append([]string{k.Own()}, v.catalog.Endorsements()...) {
		e, err := endorsement.Parse(text, v.at)
		if err != nil || e.Signer() != k.root() {
			continue
		}

		i := slices.IndexFunc(list, func(s signed) bool { return s.says(e) })
		if i < 0 {
			list = append(list, signed{e, text})
		} else if e.Issued.After(list[i].Issued) {
			list[i] = signed{e, text}
		}
	}
	return list[:min(len(list), endorsement.MaxListed)]
}
