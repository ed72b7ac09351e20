// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/proxy"
)

// recordRefusal is identity.Config.ServiceRefused. Only the name of an existing service goes into the field of the
// record. So invented names add no series of repeats, and no label to the metrics.
func (p *proxyProcess) recordRefusal(s session.Session, requested string, source netip.AddrPort, why error) {
	requested = strings.ToLower(requested)
	services := p.fleet.Get().Services()
	i := slices.IndexFunc(services, func(x api.ServiceInfo) bool { return canMean(requested, x.Name, x.Nodes) })

	name, _ := api.SplitService(requested)
	switch {
	case i < 0:
		name = ""
		why = session.Refuse(session.ReasonUnknownService, fmt.Errorf("the client has asked for %.64q", requested))
	case services[i].Connector != "":
		name = requested
	}

	if why == nil {
		why = p.whyRefused(s, requested, source)
	}
	if why != nil {
		p.audit.Refused(proxy.Refused{Service: name, Source: source, Session: &s, Reason: session.ReasonOf(why), Err: why})
	}
}

// whyRefused returns why the rules refuse a service of any node, or nil if they allow it.
func (p *proxyProcess) whyRefused(s session.Session, requested string, source netip.AddrPort) error {
	why := session.Refuse(session.ReasonDenied, errors.New("the rules do not allow the service"))
	for _, listed := range p.fleet.CatalogFor(s, source).Services {
		switch {
		case !canMean(requested, listed.Name, listed.Nodes):
		case listed.Missing == "":
			return nil
		default:
			why = session.Refuse(session.ReasonStepUp, errors.New(listed.Missing))
		}
	}

	if service, name := p.config.Load().ownService(requested); service != nil {
		if err := p.authorizer.CheckRules(s, name, source); err != nil { // the words of the service's own port
			return err
		}
	}
	return why
}

// canMean reports whether a user's name for a service, such as ssh or ssh.db1, can mean an entry of the catalog.
func canMean(requested, listed string, nodes []string) bool {
	name, host := api.SplitService(requested)
	listedName, listedHost := api.SplitService(listed)

	isHost := func(node string) bool { return strings.EqualFold(node, host) }
	isAtHost := isHost(listedHost) || (listedHost == "" && slices.ContainsFunc(nodes, isHost))
	return name == listedName && (requested == name || (host != "" && isAtHost))
}
