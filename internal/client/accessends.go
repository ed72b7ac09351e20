// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// AccessEnds returns when policy ends the use of a service or of its accounts, the earliest first. An empty name means
// all services.
func AccessEnds(ctx context.Context, agent *Agent, service string) (ends []api.AccessEnd, err error) {
	node, err := agent.SignedIn()
	if err != nil {
		return nil, err
	}

	path := api.PathAccessEnds
	if service != "" { // only its own node knows what a policy engine has said
		service = strings.ToLower(service)
		node = node.via(node.toService(service))
		path += "?service=" + url.QueryEscape(agent.Store.loadCluster().nameForNodes(service, agent.Named()))
	}
	if node != agent {
		defer node.http.CloseIdleConnections()
	}

	err = node.do(ctx, http.MethodGet, path, nil, &ends)
	return ends, err
}

// nameForNodes returns the name by which any node finds the service that a user means, also if it is no longer listed.
func (v *clusterView) nameForNodes(name string, named Address) string {
	if _, node := api.SplitService(name); node != "" {
		return name
	}
	return cmp.Or(v.listedName(name, named), name)
}

// explainUnlisted returns why the catalog lacks a service, if an extension would bring it back. Otherwise it returns nil.
func (a *Agent) explainUnlisted(ctx context.Context, service string) error {
	ends, _ := AccessEnds(ctx, a, service) // the caller has a more general error
	if len(ends) == 0 || !ends[0].Extendable || ends[0].Left > 0 {
		return nil
	}
	return &api.Error{Code: api.CodeNotFound, Cause: session.ErrSignInTooOld,
		Message: service + " requires a more recent sign-in", Hint: "run `curfew extend`"}
}

// GroupEnds merges the ends that come in the same second. Service then names them for people, with their accounts.
func GroupEnds(ends []api.AccessEnd) (groups []api.AccessEnd) {
	var names [][]string
	for _, end := range ends {
		i := slices.IndexFunc(groups, func(g api.AccessEnd) bool {
			return g.At.Unix() == end.At.Unix() && g.Extendable == end.Extendable && g.Grant == end.Grant
		})
		if i < 0 {
			i = len(groups)
			groups = append(groups, api.AccessEnd{At: end.At, Left: end.Left, Extendable: end.Extendable, Grant: end.Grant})
			names = append(names, nil)
		}
		names[i] = append(names[i], nameOfEnd(end))
	}

	for i := range groups {
		groups[i].Service = display.Clean(listing.FirstFew(names[i], ", "))
	}
	return groups
}

func nameOfEnd(end api.AccessEnd) string {
	if end.Account == "" {
		return end.Service
	}
	if end.AllConnections {
		return end.Service + " as " + end.Account +
			" (if you used this account, your other logins to the service will also close)"
	}
	return end.Service + " as " + end.Account
}

// WatchAccess calls warn 10 minutes and 1 minute before policy ends the use of a service, until ctx is done. Services
// returns the names to ask AccessEnds for.
func WatchAccess(ctx context.Context, agent *Agent, services func() []string, warn func(string)) {
	var w accessWatcher

	pause := minWatch // a short command needs no request
	for seen := agent.Store.observe(); seen.wait(ctx, pause); {
		seen = agent.Store.observe()

		var all []api.AccessEnd
		complete := true
		for _, service := range services() {
			ends, err := AccessEnds(ctx, agent, service)
			complete = complete && err == nil
			all = append(all, ends...)
		}
		pause = w.check(all, complete, warn)
	}
}

// sameWarning is how much sooner a warning can come. Otherwise two in a row could name the same number of minutes.
const sameWarning = 29 * time.Second

// accessWatcher decides when to warn.
type accessWatcher struct {
	warned map[string]time.Duration // the last of warnBefore that was reached, by nameOfEnd
}

// check warns if it is time, and returns when to ask again. Complete is false if a node has not answered.
func (w *accessWatcher) check(ends []api.AccessEnd, complete bool, warn func(string)) time.Duration {
	slices.SortStableFunc(ends, func(a, b api.AccessEnd) int { return cmp.Compare(a.Left, b.Left) })

	next := servicesPoll // a reload can add an end
	reached := map[string]time.Duration{}
	var due []api.AccessEnd
	for _, end := range ends {
		name := nameOfEnd(end)
		if reached[name] != 0 || end.Left <= 0 {
			continue // two nodes have named it, or it has passed
		}

		for _, before := range warnBefore {
			if left := end.Left.Duration(); left > before+sameWarning {
				next = min(next, left-before)
			} else {
				reached[name] = before
			}
		}
		if last := w.warned[name]; reached[name] != 0 && (last == 0 || reached[name] < last) {
			due = append(due, end)
		}
	}

	for _, group := range GroupEnds(due) {
		warn(accessWarning(group))
	}
	if complete || w.warned == nil {
		w.warned = reached
	} else {
		maps.Copy(w.warned, reached)
	}
	return max(next, minWatch)
}

func accessWarning(end api.AccessEnd) string {
	warning := "your access to " + end.Service + " expires in " + display.Countdown(end.Left.Duration()) +
		", which will close its connections"
	if end.Extendable {
		return warning + "; run `curfew extend` to renew it and keep them open"
	}
	if end.Grant != "" {
		return warning + "; to keep them open, get the " + display.Clean(end.Grant) + " grant again before then"
	}
	return warning + "; policy doesn't allow access after that"
}

// maxWatched limits the services whose own nodes `curfew up` asks for their ends.
const maxWatched = 16

// servicesInUse counts the open connections of each service. The zero value is ready. It is safe for concurrent use.
type servicesInUse struct {
	mu     sync.Mutex
	counts map[string]int
}

func (s *servicesInUse) add(service string, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.counts == nil {
		s.counts = map[string]int{}
	}

	s.counts[service] += n
	if s.counts[service] == 0 {
		delete(s.counts, service)
	}
}

// toWatch returns the names for WatchAccess. It begins with all services, because programs can also connect directly.
func (s *servicesInUse) toWatch() []string {
	s.mu.Lock()
	defer s.mu.Unlock()

	names := slices.Sorted(maps.Keys(s.counts))
	return append([]string{""}, names[:min(len(names), maxWatched)]...)
}
