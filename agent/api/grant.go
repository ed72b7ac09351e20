// SPDX-License-Identifier: Apache-2.0

package api

import (
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// Grant gives one user a named permission for a limited time. Rules see the name in the `grants` variable.
type Grant struct {
	ID      string           `json:"id"`
	Name    string           `json:"name"`
	User    session.Identity `json:"user"` // includes only the names
	By      string           `json:"by"`   // who gave the grant
	Reason  string           `json:"reason"`
	Created time.Time        `json:"created"`
	Until   time.Time        `json:"until"` // by the responding node's clock
	// Left is the time remaining, independent of the client's clock.
	Left Seconds `json:"left_seconds"`
}

// GrantsInForce describes those of some grants that hold now.
func GrantsInForce(all []session.TimedGrant, now time.Time) (list []Grant) {
	for _, g := range all {
		if g.HoldsAt(now) {
			list = append(list, DescribeGrant(g, now))
		}
	}
	return list
}

// DescribeGrant returns a grant in the form of the API.
func DescribeGrant(g session.TimedGrant, now time.Time) Grant {
	return Grant{ID: g.ID, Name: g.Name, User: g.User, By: g.Given.By, Reason: g.Given.Message,
		Created: g.Given.At.UTC(), Until: g.Until.UTC(), Left: Seconds(g.Until.Sub(now))}
}

// GrantRequest gives a grant.
type GrantRequest struct {
	Who    string `json:"who"`              // the subject or verified email address of a signed-in user
	Issuer string `json:"issuer,omitempty"` // only needed if users at several providers have that name
	Name   string `json:"name"`
	// For is the duration. It defaults to an hour or the grant's `max`, whichever is shorter.
	For    Seconds `json:"for_seconds,omitzero"`
	Reason string  `json:"reason"`
}

// GrantResult describes a new grant.
type GrantResult struct {
	Grant    Grant    `json:"grant"`
	Services []string `json:"services,omitempty"` // the services, on any node, whose rules refer to the grant
	// Longer has the user's other grants of the same name that expire later.
	Longer []Grant `json:"longer,omitempty"`
	// Unconfirmed lists the running nodes that haven't stored the grant yet.
	Unconfirmed []string `json:"unconfirmed_nodes,omitempty"`
	// Revoke is the request that revokes this grant and the user's other grants of the same name.
	Revoke RevokeRequest `json:"revoke,omitzero"`
}

// RevokeRequest revokes grants before they expire: either one grant by `id`, or all of a user's grants with one name by
// `who` and `name`. It can be sent again until the grants would have expired.
type RevokeRequest struct {
	ID      string  `json:"id,omitempty"`
	Who     string  `json:"who,omitempty"`    // the holder's subject, username, or email address
	Issuer  string  `json:"issuer,omitempty"` // as in GrantRequest
	Name    string  `json:"name,omitempty"`
	Reason  string  `json:"reason,omitempty"`
	Timeout Seconds `json:"timeout_seconds,omitzero"` // as in KillRequest
}

// Command returns the command that revokes the same grants, quoted for a shell.
func (r RevokeRequest) Command() string {
	switch {
	case r.ID != "":
		return "curfew revoke " + shell.Quote(r.ID)
	case r.Issuer != "":
		return "curfew revoke --issuer " + shell.Quote(r.Issuer) + " " + shell.Args(r.Who, r.Name)
	}
	return "curfew revoke " + shell.Args(r.Who, r.Name)
}

// RevokeResult describes what a revocation terminated.
type RevokeResult struct {
	Grant Grant `json:"grant"` // the newest, if there were several
	// Older has the other grants revoked by a request with `who`.
	Older []Grant `json:"older,omitempty"`
	// Result has the connections, statements, nodes, and verdict. No sessions are terminated.
	Result KillResult `json:"result"`
	// Requests counts the web requests that were terminated while their connections stayed open.
	Requests int `json:"requests,omitempty"`
	// Remaining has the user's other grants of the same name. They remain in effect, so access continues.
	Remaining []Grant  `json:"remaining,omitempty"`
	Services  []string `json:"services,omitempty"` // as in GrantResult
	// SSHServices lists which of Services provide a shell. Processes that the user started through them keep running.
	SSHServices []string `json:"ssh_services,omitempty"`
}

// Ended says for people what has ended on all nodes.
func (r RevokeResult) Ended() string {
	all := r.Result.Totals()
	text := listing.Count(all.Destroyed+all.Gone, "connection")
	if r.Requests > 0 {
		text += " and " + listing.Count(r.Requests, "web request")
	}
	return text + " ended"
}

// LastRemaining returns the entry of Remaining that ends last.
func (r RevokeResult) LastRemaining() (_ Grant, found bool) {
	if len(r.Remaining) == 0 {
		return Grant{}, false
	}
	return slices.MaxFunc(r.Remaining, func(a, b Grant) int { return a.Until.Compare(b.Until) }), true
}

// GrantNeed identifies a grant that would give a user access under the rules, and says where to get it.
type GrantNeed struct {
	Name    string `json:"name"`
	Account string `json:"account,omitempty"` // the account that the user would get, if the service has accounts
	Who     string `json:"who"`               // the user, as in GrantRequest
	Node    string `json:"node"`              // a node that can give the grant
	Agent   string `json:"agent,omitempty"`   // that node's host:port; empty if only root can give the grant

	// Issuer is the user's issuer. It's set if the cluster has several, because another issuer may have a user with the
	// same name.
	Issuer string `json:"issuer,omitempty"`
	// With is a space-separated list of other grants that the user also needs. It is usually empty.
	With string `json:"with,omitempty"`
	// NeedsIssuer is set on an offered grant if the cluster has several issuers.
	NeedsIssuer bool `json:"-"`
}

// Describe names all that the user needs, as in "the grant prod" or "the grants prod and visit".
func (n GrantNeed) Describe() string {
	if n.With == "" {
		return "the grant " + n.Name
	}
	return "the grants " + n.Name + " and " + strings.ReplaceAll(n.With, " ", " and ")
}

// Hint says how to get the grant. It ends with a command.
func (n GrantNeed) Hint() string {
	command := "curfew grant " + shell.Quote(n.Who) + " " + shell.Quote(n.Name) + " --reason TEXT"
	afterFlags := ""
	if strings.HasPrefix(n.Who, "-") { // some providers make such subjects
		command = "curfew grant --reason TEXT"
		afterFlags = " " + shell.Args(n.Who, n.Name)
	}
	command += option("issuer", n.Issuer)

	lead := "ask an administrator of " + n.Node + " to run this on that node"
	if n.Agent != "" {
		lead = "run this if you're allowed to take the grant, or send it to someone who can give it"
		command += " --agent " + shell.Quote(n.Agent)
	}
	return lead + ": " + command + afterFlags
}

// Link returns the address of the dashboard's dialog for the grant, or "" if only root gives it. The values are in the
// fragment, so they reach no log and no identity provider.
func (n GrantNeed) Link() string {
	if n.Agent == "" {
		return ""
	}

	values := url.Values{"who": {n.Who}, "name": {n.Name}}
	if n.Issuer != "" {
		values.Set("issuer", n.Issuer)
	}
	return "https://" + strings.TrimSuffix(n.Agent, ":443") + PathAdmin + "#grants?" + values.Encode()
}

// GrantNeeds returns the entries of NeedsGrants.
func (s Service) GrantNeeds() []GrantNeed {
	if s.NeedsGrants == nil {
		return nil
	}
	return *s.NeedsGrants
}
