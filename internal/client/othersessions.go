// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"slices"
	"sync"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/net/stall"
)

// OtherSessions returns the members at which the user has signed in separately, as earlier releases required. Those in
// unsure may be members, but have not answered.
func (a *Agent) OtherSessions(ctx context.Context) (members, unsure []*Agent) {
	var others []*Agent
	for _, address := range KnownAgents(a.Store.home) {
		store := OpenStore(a.Store.home, address)
		if k, _ := store.loadAgent(); address != a.Address && store.hasKey() { // KnownAgents has read it
			others = append(others, newAgent(address, k.Trust, store, a.roots, nil))
		}
	}
	if len(others) == 0 || !a.Store.hasKey() || a.standsAlone(ctx) {
		return nil, nil
	}
	v := a.Store.loadCluster()
	if v.Cluster == "" { // there is no catalog for a session that has ended
		v = &clusterView{Catalog: v.Catalog} // the loaded one is shared
		v.Cluster, _ = a.clusterID(ctx)
	}
	members, unsure = make([]*Agent, len(others)), make([]*Agent, len(others))
	var asking sync.WaitGroup
	for i, other := range others {
		asking.Go(func() { members[i], unsure[i] = a.separateSession(ctx, v, other) })
	}
	asking.Wait()
	missing := func(other *Agent) bool { return other == nil }
	return slices.DeleteFunc(members, missing), slices.DeleteFunc(unsure, missing)
}

// separateSession is OtherSessions for one agent. At least one result is nil.
//
// An agent tells its cluster to everybody, so no key is needed. Only if the two clusters cannot be compared is a
// likely member tested with the key of another agent.
func (a *Agent) separateSession(ctx context.Context, v *clusterView, other *Agent) (member, unsure *Agent) {
	samePin := other.Trust.Pin != nil && a.Trust.Pin != nil && *other.Trust.Pin == *a.Trust.Pin
	likely := samePin || v.lists(other.Address)
	if !likely && (v.Cluster == "" || !other.Store.mayHaveSession()) {
		return nil, nil
	}
	id, err := other.at(other.Address).clusterID(ctx)
	answered := err == nil
	if !answered {
		id = other.Store.loadCluster().Cluster
	}
	compared := id != "" && v.Cluster != ""
	switch {
	case compared && id != v.Cluster:
	case compared && answered:
		if other.Store.mayHaveSession() || other.hasSession(ctx) {
			return other, nil
		}
	case answered && (!likely || other.standsAlone(ctx)):
	case samePin && other.at(a.Named()).hasSession(ctx): // so its own node may be off
		return other.at(a.Named()), nil
	case answered:
		if key, err := a.Store.LoadKey(); err == nil && other.withCert(key).knowsKey(ctx) {
			return other, nil
		}
	case other.Store.mayHaveSession() && (likely || compared || v.mayHaveNode(other.Trust)):
		return nil, other
	}
	return nil, nil
}

// mayHaveNode reports whether a silent agent can be a node under a name that the catalog does not list.
func (v *clusterView) mayHaveNode(t Trust) bool {
	return len(v.Nodes) == 0 || slices.ContainsFunc(v.Nodes, func(n api.CatalogNode) bool {
		if t.Pin == nil {
			return !n.Ready
		}
		return n.Fingerprint == *t.Pin || t.Authorities != "" && !n.Ready // it can have renewed its key
	})
}

// clusterID asks for the agent's cluster. The answer is empty without one.
func (a *Agent) clusterID(ctx context.Context) (string, error) {
	ctx, cancel := stall.WithHTTPTimeout(ctx, memberTimeout)
	defer cancel()
	info, err := a.Info(ctx)
	return info.Cluster, err
}

// standsAlone reports whether the agent says that it is in no cluster. It updates the stored catalog.
func (a *Agent) standsAlone(ctx context.Context) bool {
	signedIn, err := a.SignedIn()
	if err != nil {
		return false
	}
	ctx, cancel := stall.WithHTTPTimeout(ctx, memberTimeout)
	defer cancel()
	v, err := signedIn.fetchCatalog(ctx)
	return err == nil && v.Cluster == ""
}

// at returns a copy of a whose requests go to one member.
func (a *Agent) at(member Address) *Agent {
	return a.via(func(*clusterView) []Address { return []Address{member} })
}

func (a *Agent) hasSession(ctx context.Context) bool {
	signedIn, err := a.SignedIn()
	return err == nil && signedIn.knowsKey(ctx)
}

// mayHaveSession reports whether the stored session is not known to be over.
func (s *Store) mayHaveSession() bool {
	sess, err := s.LoadSession()
	return err != nil || sess.Ended == nil && !s.pastDeadline(sess)
}
