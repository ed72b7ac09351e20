// SPDX-License-Identifier: Apache-2.0

package explain

import (
	"context"
	"net/netip"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

var askToExplain = fanout.Question[question, api.NodeExplanation]{Topic: "explain", Timeout: askTimeout, Shorten: shorten}

// shorten leaves out some sessions.
func shorten(n *api.NodeExplanation) bool {
	dropped := listing.DropQuarter(&n.Access)
	n.Omitted += dropped
	return dropped > 0
}

type reply = fanout.Reply[api.NodeExplanation]

// question is what one node asks another.
type question struct {
	api.ExplainQuery
	// Sources has the addresses of connections on other nodes.
	Sources map[session.ID]netip.Addr `json:"sources,omitempty"`
}

// askNodes gathers the answers of the members with some names, and of those whose services are unknown. A node knows
// only its own connections. So if it lacks an address that another node has, it is asked again with that address.
func (x *Explainer) askNodes(ctx context.Context, q api.ExplainQuery, names []string) (api.Explanation, error) {
	members := x.Fanout.Members.Select(func(m roster.Member) bool {
		return slices.Contains(names, m.Name) || (m.State != roster.Stopped && !x.Agent.HasOffer(m.ID))
	})
	replies := slices.Collect(askToExplain.Ask(ctx, x.Fanout, members, question{ExplainQuery: q}))

	sources, lacking := x.missingSources(replies)
	for second := range askToExplain.Ask(ctx, x.Fanout, lacking, question{q, sources}) {
		if second.Err == nil { // otherwise the first answer stays
			replies[slices.IndexFunc(replies, func(first reply) bool { return first.ID == second.ID })] = second
		}
	}
	return x.explanationOf(q, replies)
}

// missingSources returns the addresses that some nodes lack, although an answer or this node has them.
func (x *Explainer) missingSources(replies []reply) (sources map[session.ID]netip.Addr, lacking []roster.Member) {
	known := map[session.ID]netip.Addr{}
	for _, r := range replies {
		for _, a := range r.Answer.Access {
			if a.SourceFrom == api.SourceConnection {
				known[a.Session] = a.Source
			} else if _, conns, _ := x.Table.Get(a.Session.String()); len(conns) > 0 {
				known[a.Session] = newestSource(conns)
			}
		}
	}

	sources = map[session.ID]netip.Addr{}
	for _, r := range replies {
		for _, a := range r.Answer.Access {
			if a.SourceFrom == api.SourceNone && known[a.Session].IsValid() && len(sources) < maxPeople {
				sources[a.Session] = known[a.Session]
				lacking = append(lacking, r.Member)
			}
		}
	}
	return sources, slices.Compact(lacking)
}

// explanationOf puts the replies together. The error is that of this node.
func (x *Explainer) explanationOf(q api.ExplainQuery, replies []reply) (api.Explanation, error) {
	e := api.Explanation{ExplainQuery: q, Nodes: []api.NodeExplanation{}}
	members := x.Fanout.Members

	slices.SortFunc(replies, func(a, b reply) int { return roster.Compare(a.Member, b.Member) })
	for _, r := range replies {
		switch {
		case r.Err == nil:
			r.Answer.Node = r.Name
			e.Nodes = append(e.Nodes, r.Answer)
		case r.ID == members.Self().ID:
			return e, r.Err
		case r.Stopped():
			e.Stopped = append(e.Stopped, members.Label(r.Member))
		default:
			e.Silent = append(e.Silent, members.Label(r.Member))
		}
	}
	return e, nil
}
