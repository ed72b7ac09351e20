// SPDX-License-Identifier: Apache-2.0

package explain

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"sync"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/session"
)

// question is what one node asks another.
type question struct {
	api.ExplainQuery
	// Sources has the addresses of connections on other nodes.
	Sources map[session.ID]netip.Addr `json:"sources,omitempty"`
}

// askNodes gathers the answers of some nodes. A node knows only its own connections. So if it lacks an address that
// another node has, it is asked again with that address.
func (x *Explainer) askNodes(ctx context.Context, q api.ExplainQuery, nodes []string) (api.Explanation, error) {
	e, err := x.gather(ctx, question{ExplainQuery: q}, nodes)
	if err != nil {
		return e, err
	}
	sources, lacking := x.missingSources(&e)
	if len(lacking) == 0 {
		return e, nil
	}

	again, err := x.gather(ctx, question{q, sources}, lacking)
	for i, first := range e.Nodes { // without a second answer, the first one stays
		for _, second := range again.Nodes {
			if second.Node == first.Node {
				e.Nodes[i] = second
			}
		}
	}
	return e, err
}

// missingSources returns the addresses that some nodes lack, although an answer or this node has them.
func (x *Explainer) missingSources(e *api.Explanation) (sources map[session.ID]netip.Addr, lacking []string) {
	known := map[session.ID]netip.Addr{}
	for _, n := range e.Nodes {
		for _, a := range n.Access {
			if a.SourceFrom == api.SourceConnection {
				known[a.Session] = a.Source
			} else if _, conns, _ := x.Table.Get(a.Session.String()); len(conns) > 0 {
				known[a.Session] = newestSource(conns)
			}
		}
	}

	sources = map[session.ID]netip.Addr{}
	for _, n := range e.Nodes {
		for _, a := range n.Access {
			if a.SourceFrom == api.SourceNone && known[a.Session].IsValid() && len(sources) < maxPeople {
				sources[a.Session] = known[a.Session]
				lacking = append(lacking, n.Node)
			}
		}
	}
	return sources, slices.Compact(lacking)
}

// gather asks this node and the others at the same time.
func (x *Explainer) gather(ctx context.Context, q question, nodes []string) (api.Explanation, error) {
	e := api.Explanation{ExplainQuery: q.ExplainQuery, Nodes: []api.NodeExplanation{}}
	body, err := json.Marshal(q)
	if err != nil {
		return e, fmt.Errorf("encode question: %w", err)
	}

	var own api.NodeExplanation
	var ownErr error
	var asking sync.WaitGroup
	servesHere := slices.Contains(nodes, x.Node)
	if servesHere {
		asking.Go(func() { own, ownErr = x.explainHere(ctx, q) })
	}

	others, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	which := func(node string) bool { return slices.Contains(nodes, node) || x.Unlisted(node) }
	e.Silent, e.Outdated = x.Ask(others, body, which, func(node string, answer []byte) error {
		var n api.NodeExplanation
		if err := json.Unmarshal(answer, &n); err != nil {
			return err
		}
		n.Node = node
		e.Nodes = append(e.Nodes, n)
		return nil
	})

	asking.Wait()
	if servesHere {
		e.Nodes = append(e.Nodes, own)
	}
	slices.SortFunc(e.Nodes, func(a, b api.NodeExplanation) int { return cmp.Compare(a.Node, b.Node) })

	for _, node := range nodes { // Ask leaves out stopped nodes
		answered := slices.ContainsFunc(e.Nodes, func(n api.NodeExplanation) bool { return n.Node == node })
		if !answered && !slices.Contains(e.Silent, node) && !slices.Contains(e.Outdated, node) {
			e.Stopped = append(e.Stopped, node)
		}
	}
	return e, ownErr
}
