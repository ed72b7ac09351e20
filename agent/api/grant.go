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

// Grant gives one person a name for a time. Rules find that name in the variable `grants`.
type Grant struct {
	ID      string           `json:"id"`
	Name    string           `json:"name"`
	User    session.Identity `json:"user"` // with names only
	By      string           `json:"by"`   // who has given it
	Reason  string           `json:"reason"`
	Created time.Time        `json:"created"`
	Until   time.Time        `json:"until"` // by the clock of the node that answers
	// Left is the time until then. It does not depend on the client's clock.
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
	Who    string `json:"who"`              // the subject or verified address of a person who is signed in
	Issuer string `json:"issuer,omitempty"` // only needed if people at several providers have that name
	Name   string `json:"name"`
	// For is the length. Zero means an hour, or the grant's `max` if that is less.
	For    Seconds `json:"for_seconds,omitzero"`
	Reason string  `json:"reason"`
}

// GrantResult describes a new grant.
type GrantResult struct {
	Grant    Grant    `json:"grant"`
	Services []string `json:"services,omitempty"` // of all nodes, whose rules read it
	// Longer has the person's other grants of the same name that end later.
	Longer []Grant `json:"longer,omitempty"`
	// Unconfirmed names the running nodes that have not stored it yet.
	Unconfirmed []string `json:"unconfirmed_nodes,omitempty"`
	// Revoke is the request that ends this grant and the person's others of the same name.
	Revoke RevokeRequest `json:"revoke,omitzero"`
}

// RevokeRequest ends grants before their time: one by `id`, or all that a person has of one name by `who` and `name`.
// It can be repeated until that time.
type RevokeRequest struct {
	ID      string  `json:"id,omitempty"`
	Who     string  `json:"who,omitempty"`    // the holder's subject, user name or email address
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

// RevokeResult describes what a revocation has ended.
type RevokeResult struct {
	Grant Grant `json:"grant"` // the newest, if there were several
	// Older has the other grants that a request with `who` has ended.
	Older []Grant `json:"older,omitempty"`
	// Result has the connections, the statements, the nodes and the verdict. No session ends.
	Result KillResult `json:"result"`
	// Requests counts the web requests that have ended while their connections go on.
	Requests int `json:"requests,omitempty"`
	// Remaining has the person's other grants of the same name. They stay in force, so access goes on.
	Remaining []Grant  `json:"remaining,omitempty"`
	Services  []string `json:"services,omitempty"` // as in GrantResult
	// SSHServices has those among them that give a shell. What the person has started there goes on.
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

// GrantNeed names a grant with which the rules would allow a user, and says where to get it.
type GrantNeed struct {
	Name    string `json:"name"`
	Account string `json:"account,omitempty"` // that the user would get, if the service has accounts
	Who     string `json:"who"`               // the user, as in GrantRequest
	Node    string `json:"node"`              // a member that gives it
	Agent   string `json:"agent,omitempty"`   // that member's host:port; empty if only root gives it

	// Issuer is the user's, if the cluster has several. Another one may have a user with the same name.
	Issuer string `json:"issuer,omitempty"`
	// With names the other grants that the user also needs, separated by spaces. Usually there are none.
	With string `json:"with,omitempty"`
	// NeedsIssuer says of an offered grant that the cluster has several issuers.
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

	lead := "ask an operator of " + n.Node + " to run on that node"
	if n.Agent != "" {
		lead = "run this if you may take the grant, or send it to somebody who may give it"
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
