// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"crypto/x509"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/net/stall"
)

// FindMember returns the agent of cfg as a member of a cluster that the user knows by another address. It returns nil
// if there is no such cluster, or if the user has a session of its own at this address.
//
// A catalog can name any address, so the member itself must prove that it belongs to the cluster: by a certificate of
// the same root, or because it knows the session.
func FindMember(ctx context.Context, cfg Config) (*Agent, error) {
	own := OpenStore(cfg.Home, cfg.Agent)
	if own.hasKey() || cfg.Forget {
		return nil, nil
	}
	shown := sync.OnceValues(func() ([]*x509.Certificate, error) { return probe(ctx, cfg.Agent) })
	for _, address := range KnownAgents(cfg.Home) {
		store := OpenStore(cfg.Home, address)
		k, err := store.loadAgent()
		if err != nil || store.loadCluster().Cluster == "" || own.Known() && !store.hasKey() {
			continue
		}
		chain, err := shown()
		if err == nil {
			_, err = fingerprint(cfg.Agent, chain) // a wrong clock must not make a member look like a stranger
		}
		if err != nil && !own.Known() {
			return nil, err
		}
		if err != nil || cfg.Fingerprint != nil && !cfg.hasFingerprint(ctx, chain) {
			return nil, nil // Connect reports it
		}
		a := newAgent(address, k.Trust, store, cfg.Roots, nil)
		a.member, a.log = cfg.Agent, cmp.Or(cfg.Log, a.log)
		a.afterSignIn = &cfg.AfterSignIn
		if cfg.stillTrusts(own, chain) && (a.hasSameRoot(chain) || a.knowsSession(ctx)) {
			return a, nil
		}
	}
	return nil, nil
}

func (s *Store) hasKey() bool {
	_, err := os.Stat(s.Path(KeyFile))
	return err == nil
}

// stillTrusts keeps the catalog of another agent from overruling a fingerprint that the user has confirmed.
func (cfg *Config) stillTrusts(own *Store, chain []*x509.Certificate) bool {
	k, err := own.loadAgent()
	return err != nil || k.Trust.verify(cfg.Agent, cfg.Roots, chain) == nil
}

func (a *Agent) hasSameRoot(chain []*x509.Certificate) bool {
	have, err := fingerprint(a.member, chain)
	return err == nil && api.ClusterRoot(chain) != nil && a.Trust.Pin != nil && have == *a.Trust.Pin
}

func (a *Agent) knowsSession(ctx context.Context) bool {
	signedIn, err := a.SignedIn()
	if err != nil {
		return false
	}
	ctx, cancel := stall.WithHTTPTimeout(ctx, memberTimeout)
	defer cancel()
	if !a.Store.loadCluster().lists(a.member) { // it may be new
		first := signedIn.clone(signedIn.cert)
		first.member = Address{}
		if v, err := first.fetchCatalog(ctx); err != nil || !v.lists(a.member) {
			return false
		}
	}
	return signedIn.via(a.toNamed).knowsKey(ctx)
}

// memberTimeout limits a question about the members, because it can go to an agent that the user has not named.
const memberTimeout = 4 * time.Second

func (a *Agent) knowsKey(ctx context.Context) bool {
	ctx, cancel := stall.WithHTTPTimeout(ctx, memberTimeout)
	defer cancel()
	return a.do(ctx, http.MethodGet, api.PathSession, nil, new(api.Session)) == nil
}

// InCluster reports whether the agent was in a cluster when it last listed the user's services.
func (a *Agent) InCluster() bool { return a.Store.loadCluster().Cluster != "" }

// OtherMembers returns a copy of a for each other address in the last catalog, which Named then returns. The nodes at
// which people sign in come first. No address leads around a load balancer.
func (a *Agent) OtherMembers() (list []*Agent) {
	v := a.Store.loadCluster()
	everyNode := map[string]bool{}
	for _, n := range v.Nodes {
		everyNode[n.Name] = true
	}

	var addresses []Address
	gateways := v.nodesWhere(func(n api.CatalogNode) bool { return len(n.Providers) > 0 })
	for _, n := range slices.Concat(gateways, v.Nodes) {
		addresses = append(addresses, v.addressesOf(n, everyNode)...)
	}

	for i, address := range addresses {
		if !address.IsZero() && address != a.Named() && slices.Index(addresses, address) == i {
			member := a.clone(a.cert)
			member.member = address
			list = append(list, member)
		}
	}
	return list
}
