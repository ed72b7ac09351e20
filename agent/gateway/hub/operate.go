// SPDX-License-Identifier: Apache-2.0

package hub

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

const (
	defaultNames      = 1000 // of a token with a pattern
	maxTokenAddresses = 6
)

// List implements server.Connectors.
func (h *Hub) List() []api.ConnectorInfo { return h.cfg.Catalog.Get().Connectors() }

// Token implements server.Connectors.
func (h *Hub) Token(req api.ConnectorTokenRequest, by api.Caller) (res api.ConnectorTokenResult, err error) {
	req.Name = strings.ToLower(req.Name)
	ttl, cluster := cmp.Or(req.TTL.Duration(), time.Hour), h.cfg.Identity.Cluster()
	g := dialout.Grant{ID: dialout.NewTokenID(cluster), Name: req.Name, Labels: req.Labels,
		MaxNames: cmp.Or(req.Uses, defaultNames), Expires: h.cfg.Clock.Wall().Add(ttl).Unix()}
	g.Generation = h.generationOf(req.Name)
	g.Replace = req.Replace && g.IsPattern() // without a star, a rebuilt host is a stand-in anyway
	switch err := g.Check(); {
	case err != nil:
		return res, badRequest(err.Error(), "for example: curfew cluster token --connector 'web*' --label env=prod")
	case ttl < 0 || ttl > dialout.MaxTokenLife || req.Uses < 0 || req.Uses > maxNames:
		return res, badRequest(fmt.Sprintf("a token can be valid for at most 180 days and %d names", maxNames),
			"create another one when you need it")
	case req.Uses != 0 && !g.IsPattern():
		return res, badRequest("a token for a single name works for any number of standbys",
			"omit --uses; set a short --ttl, or withdraw the token after you use it")
	}
	if err := h.cfg.Cluster.CheckAuthority(); err != nil {
		return res, err
	}
	authority, err := dialout.AuthorityOf(h.cfg.Identity)
	if err != nil {
		return res, err
	}
	res.ID, res.Expires = g.ID, time.Unix(g.Expires, 0)
	res.Token = dialout.Token{Addresses: h.addresses(), Root: cluster, Grant: g, Secret: authority.Secret(g)}.Text()
	res.Replace = req.Replace
	if upstreams := h.cfg.Catalog.Get().UpstreamsFor(g.Labels); len(upstreams) > 0 {
		res.Upstreams = &upstreams
	}

	change := fmt.Sprintf("token %s for connectors named %s with labels {%v}, valid until %s",
		g.ID, g.Name, g.Labels, res.Expires.UTC().Format(time.RFC3339))
	if g.Replace {
		change += "; they may replace unreachable ones"
	}
	h.agent.Record(by, change)
	return res, nil
}

// addresses returns those for a token. The addresses of the url come first, because they outlive nodes.
func (h *Hub) addresses() (list []string) {
	c := h.cfg.Catalog.Get()
	var public, direct []string
	for _, m := range c.Hubs() {
		public, direct = append(public, m.Address), append(direct, m.Direct)
	}
	for _, address := range slices.Concat(public, []string{c.Self().Address, c.Self().Direct}, direct) {
		if !slices.Contains(list, address) && len(list) < maxTokenAddresses {
			list = append(list, address)
		}
	}
	return list
}

// Revoke implements server.Connectors.
func (h *Hub) Revoke(req api.ConnectorRevocation, by api.Caller) (res api.ConnectorRevocationResult, err error) {
	id, name := strings.ToLower(strings.TrimSpace(req.Token)), strings.ToLower(req.Name)
	if t, err := dialout.ParseToken(req.Token); err == nil {
		id = t.Grant.ID
	}
	o := kill.Request{By: by, Connector: name, Params: api.KillRequest{Timeout: req.Timeout}}
	change := "connector " + name + " was removed"
	switch {
	case (id == "") == (name == ""):
		return res, badRequest("expected exactly one change", "specify a connector or a token")
	case name == "" && !dialout.IsTokenID(h.cfg.Identity.Cluster(), id):
		return res, badRequest("this is not a connector token for this cluster, or the ID of one",
			"find the ID with: curfew audit --action cluster")
	case name == "" && req.WithConnectors: // this also refuses each further join
		o.GoneConnectors = true
		name, change = dialout.AllOf(id), "token "+id+" was withdrawn, and its connectors were removed"
		id = dialout.RemovalID(name, h.generationOf(name).Next(h.cfg.Clock.Wall()))
	case name == "":
		name, change = "token", "token "+id+" was withdrawn"
	case dialout.CheckName(name) != nil:
		return res, badRequest(dialout.CheckName(name).Error(), "list them with: curfew connectors")
	default:
		id = dialout.RemovalID(name, h.generationOf(name).Next(h.cfg.Clock.Wall()))
	}

	o.End.Message = change
	return h.remove(o, id, name)
}

// remove signs and spreads a removal, and judges the result.
func (h *Hub) remove(o kill.Request, id, name string) (res api.ConnectorRevocationResult, err error) {
	ctx := context.Background()
	if wait := o.Params.Timeout.Duration(); wait > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, wait)
		defer cancel()
	}

	if o.Removed, err = h.cfg.Cluster.RemoveConnector(ctx, id, name); err != nil {
		return res, err
	}

	concluded := h.agent.Conclude(o)
	res.Silent = api.UnsettledNodes(o.Removed.Nodes)
	res.Verdict = concluded.Verdict
	res.Running = concluded.Running
	return res, nil
}

func badRequest(message, hint string) error {
	return &api.Error{Code: api.CodeBadRequest, Message: message, Hint: hint}
}
