// SPDX-License-Identifier: Apache-2.0

package grants

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// Revoke ends one grant on all nodes, or all that a person has of one name. An error means that nothing has changed.
func (k *Keeper) Revoke(ctx context.Context, req api.RevokeRequest, by api.Caller) (api.RevokeResult, error) {
	if err := k.cfg.Cluster.Waiting(); err != nil {
		return api.RevokeResult{}, err
	}

	find := k.byID
	if req.ID == "" {
		find = k.byHolder
	}
	found, err := find(req, by)
	if err != nil {
		return api.RevokeResult{}, err
	}

	var inForce, repeated []session.TimedGrant
	for _, g := range found {
		if g.Revoked == nil {
			inForce = append(inForce, g)
		} else {
			repeated = append(repeated, g)
		}
	}
	if len(inForce) == 0 { // no limit holds up the first revocation
		if err := k.limits.countCommand(by, k.cfg.Clock.Boot()); err != nil {
			return api.RevokeResult{}, err
		}
	}

	// A node may have missed the latest revocations. A person can have hundreds of earlier ones.
	repeated = repeated[max(len(repeated)-maxHeld, 0):]
	return k.cfg.Orders.Revoke(ctx, slices.Concat(repeated, inForce), req, by), nil
}

func mayRevoke(by api.Caller, g *session.TimedGrant) bool {
	return mayRevokeForOthers(by, g.Name) || samePerson(by.User, &g.User)
}

func mayRevokeForOthers(by api.Caller, name string) bool {
	return by.May(api.AdminKill) || slices.Contains(by.MayGive, name)
}

// forbidRevoking records that a caller may not revoke a grant, and returns the error. Which describes the grant.
func (k *Keeper) forbidRevoking(by api.Caller, name, which string) error {
	k.cfg.Recorder.RoleMissing(by, api.AdminKill, "revoking the grant "+which)
	return &api.Error{Code: api.CodeForbidden, Message: "you aren't allowed to revoke the grant " + which,
		Hint: cmp.Or(k.otherNode(name), "ask its holder, someone who can give it, or someone with the kill role")}
}

// byID returns the one grant with the ID of a request, if the caller may revoke it.
func (k *Keeper) byID(req api.RevokeRequest, by api.Caller) ([]session.TimedGrant, error) {
	all := k.cfg.Table.Grants()
	i := slices.IndexFunc(all, func(g session.TimedGrant) bool { return strings.EqualFold(g.ID, req.ID) })
	switch {
	case i < 0:
		return nil, unknownID(req.ID, k.List(by))
	case !mayRevoke(by, &all[i]):
		return nil, k.forbidRevoking(by, all[i].Name, all[i].ID)
	}
	return all[i : i+1], nil
}

// byHolder returns the grants of one person that a request names, oldest first, also revoked ones. It does not guess
// between people, because it would report success while the intended person keeps access.
func (k *Keeper) byHolder(req api.RevokeRequest, by api.Caller) ([]session.TimedGrant, error) {
	meant, former := k.peopleCalled(req.Who, req.Issuer)
	if !mayRevokeForOthers(by, req.Name) { // such a caller learns nothing about the grants of others
		if !includes(meant, by.User) {
			return nil, k.forbidRevoking(by, req.Name, fmt.Sprintf("%.64q for %.128q", req.Name, req.Who))
		}
		meant = []session.Identity{*by.User}
		former = nil
	}

	var found []session.TimedGrant
	var commands []string // one for each holder
	for _, user := range slices.Concat(meant, former) {
		held := slices.DeleteFunc(k.cfg.Table.GrantsOf(&user), func(g session.TimedGrant) bool {
			return g.Name != req.Name
		})
		if len(held) > 0 {
			found = held
			commands = append(commands, "`"+k.revocationFor(&user, req.Name).Command()+"`")
		}
	}

	switch {
	case len(found) == 0 && req.Issuer != "":
		return nil, &api.Error{Code: api.CodeNotFound,
			Message: fmt.Sprintf("this node has no record of grant %.64q for "+
				"%.128q at %.128q", req.Name, req.Who, req.Issuer),
			Hint: "the issuer is the provider's URL; find it and both names with: curfew grants -o json"}
	case len(found) == 0:
		return nil, &api.Error{Code: api.CodeNotFound,
			Message: fmt.Sprintf("this node has no record of grant %.64q for %.128q", req.Name, req.Who),
			Hint:    "check both names, or the grant may have expired; list active grants with: curfew grants"}
	case len(commands) > 1 || !includes(meant, &found[0].User):
		return nil, &api.Error{Code: api.CodeBadRequest,
			Message: fmt.Sprintf("nothing was revoked because multiple users have or had the name %.128q", req.Who),
			Hint:    "specify the exact holder with " + listing.FirstFew(commands, " or ")}
	}
	return found, nil
}

// peopleCalled returns the people whom a name means, as in a kill, and the others who have had it. The issuer can be
// empty. Together with its issuer, a subject is never in doubt.
func (k *Keeper) peopleCalled(name, issuer string) (meant, former []session.Identity) {
	meant, former = k.cfg.Table.Resolve(session.Match{Issuer: issuer, Name: name})

	for _, g := range k.cfg.Table.Grants() { // a grant can outlast all that the table knows of its holder
		isHolder := g.User.Subject == name && (issuer == "" || issuer == g.User.Issuer)
		if isHolder && !includes(meant, &g.User) {
			meant = append(meant, g.User)
		}
	}

	if exact := (session.Identity{Issuer: issuer, Subject: name}); includes(meant, &exact) {
		return []session.Identity{exact}, nil
	}
	return meant, former
}

// revocationFor returns the request for all of a person's grants of a name. It uses a name that nobody else has had.
func (k *Keeper) revocationFor(holder *session.Identity, name string) api.RevokeRequest {
	meant, former := k.peopleCalled(safeName(holder), "")
	if len(meant)+len(former) == 1 && includes(meant, holder) {
		return api.RevokeRequest{Who: safeName(holder), Name: name}
	}
	return api.RevokeRequest{Who: holder.Subject, Issuer: holder.Issuer, Name: name}
}

func includes(people []session.Identity, user *session.Identity) bool {
	return slices.ContainsFunc(people, func(other session.Identity) bool { return samePerson(&other, user) })
}

// unknownID lists the grants that a caller may have meant: by a person's name, a grant's name, or a mistyped ID.
func unknownID(typed string, visible []api.Grant) error {
	var meant []string
	for _, g := range visible {
		isNearID := strings.HasPrefix(g.ID, typed) || listing.Distance(g.ID, typed) <= 2
		switch {
		case g.Name == typed || g.User.HasName(typed):
			all := api.RevokeRequest{Who: safeName(&g.User), Name: g.Name}
			if command := "`" + all.Command() + "`"; !slices.Contains(meant, command) {
				meant = append(meant, command)
			}
		case isNearID:
			meant = append(meant, fmt.Sprintf("%s (%s for %s)", g.ID, g.Name, g.User.Label()))
		}
	}

	e := &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("this node has no record of a grant with ID %.64q", typed),
		Hint: "it may have expired; list active grants with: curfew grants"}
	if len(meant) > 0 {
		e.Hint = "did you mean: " + listing.FirstFew(meant, ", ")
	}
	return e
}
