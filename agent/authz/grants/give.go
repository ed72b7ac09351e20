// SPDX-License-Identifier: Apache-2.0

package grants

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
)

const (
	defaultLength = time.Hour
	// idLength gives an ID 60 random bits.
	idLength = 12
	// granted is the reason in the cutoff of a grant. Nothing ends with it.
	granted session.Reason = "granted"
)

// The rights of the section "grants", for the records of refusals.
const (
	rightGive = "give"
	rightTake = "take"
)

// Give gives a grant, and waits a moment for the other nodes. An error means that nothing has changed.
func (k *Keeper) Give(ctx context.Context, req api.GrantRequest, by api.Caller) (api.GrantResult, error) {
	if err := k.cfg.Cluster.Waiting(); err != nil {
		return api.GrantResult{}, err
	}
	declared, err := k.find(req.Name, by)
	if err != nil {
		return api.GrantResult{}, err
	}
	length, err := lengthOf(req, declared)
	if err != nil {
		return api.GrantResult{}, err
	}
	holder, err := k.holderOf(req, by)
	if err != nil {
		return api.GrantResult{}, err
	}

	g := session.TimedGrant{Name: req.Name, User: holder, Length: length,
		Given: session.End{Reason: granted, By: by.Name, Message: req.Reason}}

	// Identical requests that arrive together share one result. A later one finds the grant in the table.
	request := fmt.Sprintf("%q", []string{by.Name, holder.Issuer, holder.Subject, req.Name, req.Reason, length.String()})
	res, err, _ := k.giving.Do(request, func() (any, error) { return k.giveOnce(ctx, g, by) })
	return res.(api.GrantResult), err
}

// giveOnce completes a grant and puts it in force, unless it's a retry of one that is in force already.
func (k *Keeper) giveOnce(ctx context.Context, g session.TimedGrant, by api.Caller) (api.GrantResult, error) {
	began := k.cfg.Clock.Boot()
	now := k.cfg.Clock.Wall()
	g.Given.At = now

	for _, old := range k.cfg.Table.GrantsOf(&g.User) {
		if old.HoldsAt(now) && old.Name == g.Name && old.Length == g.Length && g.Given.Repeats(old.Given, g.Length) {
			old.User = g.User
			res := k.describe(old, now)
			res.Unconfirmed = k.cfg.Orders.SpreadGrant(ctx)
			return res, nil
		}
	}

	release, err := k.reserve(&g.User, by)
	if err != nil {
		return api.GrantResult{}, err
	}
	defer release()

	g.ID = session.NewID().String()[:idLength]
	g.Until = now.Add(g.Length)
	res := k.describe(g, now)
	if err := k.cfg.Recorder.Granted(res, by); err != nil {
		return api.GrantResult{}, &api.Error{Code: api.CodeUnavailable, Cause: err,
			Message: "nothing was granted because the audit log can't be written: " + err.Error(),
			Hint: "try again, or use another node; to see the cause, an administrator can run `curfew status`" + phrase.On +
				"this node"}
	}

	res.Unconfirmed = k.cfg.Orders.SpreadGrant(ctx, g.Cutoff(k.cfg.Table.Origin(), began, by.User))
	return res, nil
}

func (k *Keeper) describe(g session.TimedGrant, now time.Time) api.GrantResult {
	res := api.GrantResult{Grant: api.DescribeGrant(g, now), Longer: k.namesakesAt(&g, g.Until)}
	res.Revoke = k.revocationFor(&g.User, g.Name)
	res.Services, _, _ = k.cfg.Cluster.ReadersOf(g.Name)
	return res
}

func isRoot(by api.Caller) bool { return by.User == nil }

// find returns the declaration of a grant that the caller may give or take.
func (k *Keeper) find(name string, by api.Caller) (config.Grant, error) {
	var choices []string
	isDeclared := false
	for _, g := range k.cfg.Settings.Load().Grants {
		mayUse := isRoot(by) || slices.Contains(by.MayGive, g.Name) || slices.Contains(by.MayTake, g.Name)
		if mayUse && g.Name == name {
			return g, nil
		}
		if mayUse {
			choices = append(choices, g.Name)
		}
		isDeclared = isDeclared || g.Name == name
	}

	hint := "you can give or take: " + strings.Join(choices, ", ")
	if len(choices) == 0 {
		hint = "the grants section of the configuration defines who can give and take each grant"
	}
	if isDeclared {
		return config.Grant{}, k.forbid(by, rightGive, name, "you aren't allowed to give or take "+name,
			"send the command to someone who can give it; "+hint)
	}

	return config.Grant{}, &api.Error{Code: api.CodeNotFound, Hint: cmp.Or(k.otherNode(name), hint),
		Message: fmt.Sprintf("this node has no grant named %.64q", name)}
}

// forbid records that a caller lacks a right, and returns the error.
func (k *Keeper) forbid(by api.Caller, right, grant, message, hint string) error {
	k.cfg.Recorder.RoleMissing(by, right, "the grant "+grant)
	return &api.Error{Code: api.CodeForbidden, Message: message, Hint: hint}
}

func lengthOf(req api.GrantRequest, declared config.Grant) (time.Duration, error) {
	length := cmp.Or(req.For.Duration(), min(defaultLength, declared.Max))
	if length >= time.Second && length <= declared.Max {
		return length, nil
	}

	longest := strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(declared.Max.String())
	return 0, &api.Error{Code: api.CodeBadRequest,
		Message: fmt.Sprintf("%s must last between 1s and %s", declared.Name, longest),
		Hint:    "choose a duration in that range; to extend a grant, give it again before it expires"}
}
