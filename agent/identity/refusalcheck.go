// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// errDenied has the words that package authz has for a connection to the service's own port.
var errDenied = errors.New("the service's policy does not allow it")

// RefusalCheck finds out what to record when a user's client reports a refusal. All fields are needed.
type RefusalCheck struct {
	Services []api.ServiceInfo    // of all nodes
	Catalog  []api.CatalogService // the services that the user may use, perhaps after a step-up
	// OwnRules returns why the rules of this node refuse the user. It returns nil if this node lacks the service.
	OwnRules func(requested string) error
}

// Confirm returns the service and the cause for the record. The cause is nil if the rules allow the service. Known is
// the cause if the agent itself has refused, or nil.
//
// The service is empty unless it exists. So invented names add no series of repeats, and no label to the metrics.
func (c RefusalCheck) Confirm(requested string, known error) (service string, why error) {
	requested = strings.ToLower(requested)
	i := slices.IndexFunc(c.Services, func(x api.ServiceInfo) bool { return canMean(requested, x.Name, x.Nodes) })
	if i < 0 {
		return "", session.Refuse(session.ReasonUnknownService, fmt.Errorf("the client requested %.64q", requested))
	}

	service, _ = api.SplitService(requested)
	if c.Services[i].Connector != "" {
		service = requested
	}

	if known != nil {
		return service, known
	}
	return service, c.whyRefused(requested)
}

// whyRefused returns why the rules refuse a service of any node, or nil if they allow it.
func (c RefusalCheck) whyRefused(requested string) error {
	why := session.Refuse(session.ReasonDenied, errDenied)
	for _, listed := range c.Catalog {
		switch {
		case !canMean(requested, listed.Name, listed.Nodes):
		case listed.Missing == "":
			return nil
		default:
			why = session.Refuse(session.ReasonStepUp, errors.New(listed.Missing))
		}
	}

	if err := c.OwnRules(requested); err != nil { // they can say more
		return err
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
