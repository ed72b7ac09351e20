// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/report/endtext"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Services returns the services of all nodes that the session may use.
func (a *Agent) Services(ctx context.Context) ([]api.Service, error) {
	services, err := a.ServicesWithClosed(ctx)
	return slices.DeleteFunc(services, func(s api.Service) bool { return s.Closed }), err
}

// ServicesWithClosed is Services, and adds those that policy allows only at other times, or with a grant.
func (a *Agent) ServicesWithClosed(ctx context.Context) ([]api.Service, error) {
	v, err := a.fetchCatalog(ctx)
	if err != nil {
		return nil, err
	}
	return v.services(a.Named()), nil
}

// Service returns a service that the session may use, now or after another sign-in. It needs the client key.
func (a *Agent) Service(ctx context.Context, name string) (api.Service, error) {
	v, err := a.fetchCatalog(ctx)
	if err != nil {
		return api.Service{}, err
	}
	if err := a.mustChoose(v, strings.ToLower(name)); err != nil {
		return api.Service{}, err
	}
	s, found := v.find(strings.ToLower(name), a.Named())
	if !found {
		if err := a.explainUnlisted(ctx, name); err != nil {
			return api.Service{}, err
		}
		return api.Service{}, a.ExplainPolicy(unknownService(name, v.services(a.Named())))
	}
	if s.Closed {
		return api.Service{}, closedService(s.Service)
	}
	return s.Service, nil
}

// closedService returns the refusal of a closed service, with the time in the user's zone.
func closedService(s api.Service) *api.Error {
	closed := endtext.Closed(s, time.Local)
	e := endtext.Of(s.Name, session.ReasonDenied, closed).APIError()
	e.Code = api.CodeNotFound // as for all services that the rules refuse
	e.Cause = closed
	return e
}

// maxSuggested limits the services that a hint names.
const maxSuggested = 12

func unknownService(service string, services []api.Service) *api.Error {
	wanted, _ := api.SplitService(service)
	var names, onNodes []string
	for _, s := range services {
		if s.Closed {
			continue
		}
		names = append(names, s.Name)
		if plain, _ := api.SplitService(s.Name); plain == wanted {
			onNodes = append(onNodes, s.Name)
		}
	}
	if onNodes != nil {
		names = onNodes
	}
	hint := "available services: " + strings.Join(names[:min(len(names), maxSuggested)], ", ")
	if len(names) == 0 {
		hint = "you don't have access to any services right now; ask your administrator"
	} else if len(names) > maxSuggested {
		hint += ", and more"
	}
	return &api.Error{Code: api.CodeNotFound, Hint: hint,
		Message: fmt.Sprintf("service %q doesn't exist, or you don't have access to it", service)}
}

// fetchCatalog asks for the catalog, and stores it.
func (a *Agent) fetchCatalog(ctx context.Context) (*clusterView, error) {
	v := new(clusterView)
	err := a.do(ctx, http.MethodGet, api.PathCatalog+"?closed=true", nil, &v.Catalog)
	if err != nil {
		return nil, err
	}
	for _, s := range v.Services {
		if err := a.checkService(s.Service); err != nil {
			return nil, err
		}
	}
	a.remember(v)
	return v, nil
}

// remember stores what the node of the last request has said about its cluster.
func (a *Agent) remember(v *clusterView) {
	last := a.Store.loadCluster()
	answered := map[string]string{}
	maps.Copy(answered, last.Answered)
	if at, ok := a.reached.Load().(Address); ok {
		answered[at.String()] = v.Node
	}
	maps.DeleteFunc(answered, func(address, _ string) bool { return v.lists(addressOf(address)) })
	if len(answered) > 0 {
		v.Answered = answered
	}
	v.inheritBindings(last)
	v.Meanings = map[string]meaning{}
	maps.Copy(v.Meanings, last.Meanings)
	v.Alone = map[string]string{}
	maps.Copy(v.Alone, last.Alone)
	v.noteAlone(a.Address)
	v.bindNames(a.Address)
	v.bindNames(a.Named())
	v.bindServers(a.Address)
	v.bindServers(a.Named())
	if len(v.Bindings) == 0 {
		v.Bindings = nil // as after reading the file
	}
	if v.Cluster == "" {
		v = &clusterView{TunnelsByHost: v.TunnelsByHost, Alone: v.Alone}
	}
	if err := a.Store.saveCluster(v, last); err != nil {
		fmt.Fprintf(a.log, "Couldn't save the list of cluster nodes: %v.\n", err)
	}
}

// atProvider returns a copy of a whose requests go to a node with a provider; with any, if the name is empty.
func (a *Agent) atProvider(ctx context.Context, name string) (*Agent, error) {
	var chosen atomic.Pointer[route]
	chosen.Store(cmp.Or(a.route, new(a.toNodes(anyNode))))
	a = a.via(func(v *clusterView) []Address { return (*chosen.Load())(v) })

	info, err := a.Info(ctx)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == api.CodeUnreachable {
		return nil, err // the sign-in reports all other errors
	}
	if len(info.SignInAt) > 0 { // without a session there is no catalog, and the last one can be old
		v := a.Store.loadCluster()
		others := v.nodesWhere(func(n api.CatalogNode) bool {
			return !slices.ContainsFunc(info.SignInAt, func(g api.CatalogNode) bool { return g.Name == n.Name })
		})
		for i := range others {
			others[i].Providers = nil
		}
		if at, _ := a.reached.Load().(Address); v.nodesAt(at) == nil {
			others = append(others, api.CatalogNode{Name: info.Name, Address: at.String()})
		}

		next := &clusterView{Catalog: v.Catalog}
		next.Cluster = info.Cluster
		next.Node = info.Name
		next.Nodes = append(info.SignInAt, others...)
		a.remember(next)
	}
	hasProvider := func(p api.ProviderInfo) bool { return name == "" || p.Name == name }
	toProvider := a.toNodes(func(n api.CatalogNode) bool {
		if n.Name == info.Name {
			return slices.ContainsFunc(info.Providers, hasProvider)
		}
		return slices.Contains(n.Providers, name) || name == "" && len(n.Providers) > 0
	})

	chosen.Store(&toProvider)
	if at, _ := a.reached.Load().(Address); !slices.Contains(toProvider(a.Store.loadCluster()), at) {
		a.http.CloseIdleConnections() // otherwise the sign-in goes on over this connection
	}
	return a, nil
}

// providerOf returns the name of the provider with an issuer, or "".
func (a *Agent) providerOf(ctx context.Context, issuer string) string {
	gateway, err := a.atProvider(ctx, "")
	if err != nil {
		return "" // the sign-in meets the same error
	}
	info, _ := gateway.Info(ctx)
	for _, p := range info.Providers {
		if p.Issuer == issuer {
			return p.Name
		}
	}
	return ""
}
