// SPDX-License-Identifier: Apache-2.0

package client

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// fakeMember is an agent at which a client without catalogs has signed in.
type fakeMember struct {
	*httptest.Server
	agent   *Agent
	key     session.Key
	cluster string
	peer    *fakeMember // the other agent, in any cluster
	nodes   []api.CatalogNode
	ended   bool // the session
}

func newFakeMember(t *testing.T, home, cluster string, cert tls.Certificate, roots *x509.CertPool) *fakeMember {
	t.Helper()
	m := &fakeMember{cluster: cluster}
	m.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		m.serve(t, w, r)
	}))
	m.TLS = &tls.Config{Certificates: []tls.Certificate{cert}, ClientAuth: tls.RequestClientCert}
	m.StartTLS()
	t.Cleanup(m.Close)
	k := known{Address: addressOf(m.Listener.Addr().String())}
	if roots == nil {
		k.Trust.Pin = new(api.FingerprintOf(cert.Leaf))
	}
	m.agent = newAgent(k.Address, k.Trust, OpenStore(home, k.Address), roots, nil)
	key, err := NewKey()
	if err == nil {
		err = m.agent.Store.SaveLogin(key, api.Session{Deadline: time.Now().Add(time.Hour)})
	}
	if err == nil {
		err = m.agent.Store.writeJSON(agentFile, k)
	}
	if err != nil {
		t.Fatal(err)
	}
	m.key = session.KeyOf(key.cert)
	return m
}

func (m *fakeMember) serve(t *testing.T, w http.ResponseWriter, r *http.Request) {
	shown := r.TLS.PeerCertificates
	foreign := len(shown) > 0 && session.KeyOf(shown[0]) != m.key
	switch {
	case foreign && (m.cluster == "" || m.cluster != m.peer.cluster):
		t.Error("an agent has seen the key of an independent one")
		answer(w, http.StatusNotFound, api.Error{Code: api.CodeUnknownKey})
	case m.ended && r.URL.Path != api.PathInfo:
		answer(w, http.StatusNotFound, api.Error{Code: api.CodeUnknownKey})
	case r.URL.Path == api.PathSession:
		answer(w, http.StatusOK, api.Session{})
	case r.URL.Path == api.PathInfo:
		answer(w, http.StatusOK, api.AgentInfo{Cluster: m.cluster})
	default:
		answer(w, http.StatusOK, api.Catalog{Cluster: m.cluster, Node: "node", Nodes: m.nodes})
	}
}

// No catalog is stored yet, and the cluster does not list the address by which the user knows the other agent.
func TestOtherSessions(t *testing.T) {
	const pins, onePin, system = 0, 1, 2
	for name, c := range map[string]struct {
		own, other     string // clusters
		trust          int
		off            bool // the other agent
		member, unsure bool
	}{
		"a member with another pin":        {own: "c", other: "c", member: true},
		"a member that the system trusts":  {own: "c", other: "c", trust: system, member: true},
		"a silent member with another pin": {own: "c", other: "c", off: true, unsure: true},
		"a silent member without a pin":    {own: "c", other: "c", trust: system, off: true, unsure: true},
		"a silent member with the pin":     {own: "c", other: "c", trust: onePin, off: true, member: true},
		"two agents with one certificate":  {trust: onePin},
		"the same, and one is silent":      {trust: onePin, off: true},
		"the same, and one has a cluster":  {own: "c", trust: onePin},
		"two clusters with one pin":        {own: "c", other: "d", trust: onePin},
		"a silent stranger with a pin":     {own: "c", off: true},
		"a silent stranger without a pin":  {own: "c", trust: system, off: true},
	} {
		t.Run(name, func(t *testing.T) {
			home, cert := t.TempDir(), selfsigned.Certificate(t, "127.0.0.1")
			otherCert := cert
			var roots *x509.CertPool
			switch c.trust {
			case pins:
				otherCert = selfsigned.Certificate(t, "127.0.0.1")
			case system:
				roots = x509.NewCertPool()
				roots.AddCert(cert.Leaf)
			}
			own, other := newFakeMember(t, home, c.own, cert, roots), newFakeMember(t, home, c.other, otherCert, roots)
			own.peer, other.peer = other, own
			own.nodes = []api.CatalogNode{{Name: "node", Address: own.agent.Address.String(), Ready: true}}
			if c.own == c.other {
				own.nodes = append(own.nodes,
					api.CatalogNode{Name: "other", Fingerprint: api.FingerprintOf(otherCert.Leaf), Ready: !c.off})
			}
			if c.off {
				other.Close()
			}
			members, unsure := own.agent.OtherSessions(t.Context())
			isOther := func(a *Agent) bool { return a.Address == other.agent.Address }
			if slices.ContainsFunc(members, isOther) != c.member || slices.ContainsFunc(unsure, isOther) != c.unsure {
				t.Errorf("%d members, %d unsure", len(members), len(unsure))
			}
		})
	}
}

// Without a session there is no catalog, and all agents without one share an empty view.
func TestOtherSessionsPutsNoStrangerIntoTheCluster(t *testing.T) {
	home := t.TempDir()
	own := newFakeMember(t, home, "c", selfsigned.Certificate(t, "127.0.0.1"), nil)
	stranger := newFakeMember(t, home, "", selfsigned.Certificate(t, "127.0.0.1"), nil)
	own.peer = stranger
	own.ended = true
	stranger.peer = own

	if members, _ := own.agent.OtherSessions(t.Context()); len(members) > 0 {
		t.Errorf("%d members", len(members))
	}
	if stranger.agent.InCluster() {
		t.Error("the independent agent counts as a member of a cluster")
	}
}
