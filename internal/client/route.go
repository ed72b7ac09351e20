// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/net/stall"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialer"
	"github.com/curfew-proxy/curfew/internal/tunnel/tunnelhello"
)

// route chooses the addresses for a connection, in the order in which to try them.
type route func(v *clusterView) []Address

// Named returns the address that the user has named. It can be another member than Address.
func (a *Agent) Named() Address { return cmp.Or(a.member, a.Address) }

// toNamed is the route to the named address alone.
func (a *Agent) toNamed(*clusterView) []Address { return []Address{a.Named()} }

// toNodes returns the route to some nodes. If the catalog has none of them, the named address must say why.
func (a *Agent) toNodes(keep func(api.CatalogNode) bool) route {
	return func(v *clusterView) []Address {
		if list := v.addresses(v.nodesWhere(keep), a.Named(), a.Address); len(list) > 0 {
			return list
		}
		return a.toNamed(v)
	}
}

func anyNode(api.CatalogNode) bool { return true }

// toAnyNode is the route of most requests.
func (a *Agent) toAnyNode(v *clusterView) []Address { return a.retiredLast(v, a.toNodes(anyNode)(v)) }

// retiredLast moves the address of the first sign-in to the end of a list, if no present member has it or has answered
// there. Its host may be gone, and each connection would wait for it. A sign-in still tries it first, and so notices
// when it leads to an agent again.
func (a *Agent) retiredLast(v *clusterView, list []Address) []Address {
	i := slices.Index(list, a.Address)
	if i < 0 || v.nodesAt(a.Address) != nil {
		return list
	}
	return append(slices.Delete(list, i, i+1), a.Address)
}

// toService returns the route to the nodes of a service.
func (a *Agent) toService(name string) route {
	return func(v *clusterView) []Address {
		s, _ := v.find(v.ownName(name, a.Named()), a.Named())
		var list []Address
		if len(s.Nodes) > 0 {
			preferred := []Address{a.Named()}
			if v.nodesAt(a.Address) != nil { // otherwise it can have any server under this name
				preferred = append(preferred, a.Address)
			}
			list = v.addresses(v.nodesOf(s), preferred...)
		}
		for _, shared := range v.sharedAddresses(s) {
			if !slices.Contains(list, shared) {
				list = append(list, shared)
			}
		}
		if len(list) == 0 {
			return a.toNamed(v)
		}
		return a.retiredLast(v, list)
	}
}

// via returns a copy of a whose requests take a route.
func (a *Agent) via(r route) *Agent {
	b := a.clone(a.cert)
	b.route, b.direct = &r, a.direct
	return b
}

// attempt is one way to connect.
type attempt struct {
	address Address
	ifReady bool // see api.ALPNIfReady
}

// dial connects to the first node of a route that answers: to a service, or to the API if that is empty. A node that is
// not ready gets the connection only if no other takes it. The error is that of the first address. Wrap may be nil.
// Marks are further names for ALPN, which tell the node something. After a refusal, dial fetches the catalog and tries
// once more.
func (a *Agent) dial(ctx context.Context, r route, service string, wrap func(net.Conn) net.Conn,
	marks ...string) (*tls.Conn, error) {
	v := a.Store.loadCluster()
	conn, refused, err := a.dialWith(ctx, v, r, service, wrap, marks)
	if !refused || service == "" || v.Cluster == "" && !v.TunnelsByHost {
		return conn, err
	}

	// The catalog may be out of date. The nodes of the route are the first to know of their own changes, but another
	// node must vouch for a new key.
	asking, cancel := stall.WithHTTPTimeout(ctx, explainTimeout)
	defer cancel()
	nodes := a.via(r)
	if isDistrust(err) {
		nodes.route = nil
	}
	defer nodes.http.CloseIdleConnections()
	v, fetchErr := nodes.fetchCatalog(asking)
	if fetchErr != nil {
		return nil, err
	}
	if v.Cluster == "" {
		return conn, err
	}

	if _, found := v.find(service, a.Named()); !found {
		gone := unknownService(service, v.services(a.Named()))
		gone.Cause = errGone
		return nil, cmp.Or(a.mustChoose(v, service), error(gone))
	}

	conn, _, err = a.dialWith(ctx, v, r, service, wrap, marks)
	return conn, err
}

// isDistrust reports whether the error of a handshake is the client's own refusal, such as that of a certificate.
func isDistrust(err error) bool {
	e, ok := errors.AsType[*api.Error](err)
	return ok && e.Code == api.CodeForbidden
}

// errGone is the cause of an error for a service that a node has refused, and that a new catalog does not list.
var errGone = errors.New("the service is no longer listed")

// dialWith is dial with one catalog. Refused means that it has failed, and that a newer catalog may help.
func (a *Agent) dialWith(ctx context.Context, v *clusterView, r route, service string, wrap func(net.Conn) net.Conn,
	marks []string) (_ *tls.Conn, refused bool, _ error) {
	if err := a.mustChoose(v, service); err != nil {
		return nil, true, err
	}

	service = v.ownName(service, a.Named())
	listed, found := v.find(service, a.Named())
	if !found && v.Meanings[meaningKey(a.Named(), service)] == meansElsewhere {
		return nil, false, unknownService(service, v.services(a.Named())) // the named host may have its own by now
	}
	addresses := r(v)
	nodes := dialer.Nodes{Wrap: wrap, Direct: a.direct}
	for _, address := range addresses {
		config := func(ifReady bool) *tls.Config {
			cfg := a.tlsConfig(ctx, v, attempt{address, ifReady}, v.exactName(service, a.Named()))
			cfg.NextProtos = append(cfg.NextProtos, marks...)
			if address != a.Named() {
				cfg.NextProtos = append(cfg.NextProtos, v.serverMarks(listed, a.Named())...)
			}
			return cfg
		}
		nodes.Targets = append(nodes.Targets, dialer.Target{Address: address.String(), Config: config})
	}

	got, err := nodes.Dial(ctx)
	if err != nil {
		return nil, got.Refused || isDistrust(err), unreachable(addresses[0], err)
	}
	if service == "" {
		a.reached.Store(addresses[got.Target])
	}
	if socket, ok := got.Conn.NetConn().(*patientConn); ok {
		socket.dialled = addresses[got.Target]
		socket.handshake = time.Since(socket.began)
	}
	return got.Conn, false, nil
}

// tlsConfig trusts each member as it trusts the first one, or by the fingerprint that a trusted one has named for it.
func (a *Agent) tlsConfig(ctx context.Context, v *clusterView, at attempt, service string) *tls.Config {
	cfg := a.Trust.tlsConfig(at.address, a.roots, a.cert)
	cfg.VerifyConnection = func(s tls.ConnectionState) error {
		if service != "" && !tunnelhello.IsProtocol(s.NegotiatedProtocol) {
			return otherSite(at.address, cfg.ServerName)
		}

		isListed := func(n api.CatalogNode) bool {
			return Trust{Pin: &n.Fingerprint}.verify(at.address, x509.NewCertPool(), s.PeerCertificates) == nil
		}
		if at.address != a.Address && slices.ContainsFunc(v.nodesAt(at.address), isListed) {
			return nil
		}
		return a.verify(ctx, at.address, s.PeerCertificates)
	}

	switch {
	case service != "":
		tunnelhello.Offer(cfg, service, v.TunnelsByHost)
	case v.Cluster != "": // a service with the name of its host then refuses the request
		cfg.NextProtos = []string{"http/1.1"}
	case at.ifReady: // a mark alone is no protocol
		cfg.NextProtos = []string{"http/1.1"}
	}
	if at.ifReady {
		cfg.NextProtos = append(cfg.NextProtos, api.ALPNIfReady)
	}
	return cfg
}

// otherSite refuses a server that has answered a tunnel, but knows none. Its certificate may well be valid.
func otherSite(addr Address, serverName string) error {
	return &api.Error{Code: api.CodeForbidden,
		Message: fmt.Sprintf("a server other than Curfew responded at %s for the TLS server name %s; nothing was sent",
			addr, serverName),
		Hint: "tell your administrator that the load balancer must route that name to Curfew without terminating TLS"}
}
