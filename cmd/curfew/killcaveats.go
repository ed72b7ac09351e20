// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/text"
	"github.com/curfew-proxy/curfew/internal/shell"
)

// printCaveats warns of the ways in which the users of a kill may still have access, each with the command against it.
func (a *app) printCaveats(res api.KillResult, reason string) {
	for _, c := range res.ComeBack[:min(len(res.ComeBack), maxListed)] {
		reason := cmp.Or(strings.TrimSpace(reason), "TEXT")
		advice := "to prevent that: curfew lock --subject " + shell.Quote(c.Subject) + option("reason", reason)
		if !c.Session.IsZero() {
			advice = "to prevent that: curfew kill --lock " + c.Session.Short() + option("reason", reason)
		}
		a.warnf("%s; %s", c, a.aim(advice))
	}
	for _, s := range res.Spared[:min(len(res.Spared), maxListed)] {
		a.warnf("%s has had that name too, and was spared; %s", s.Name,
			a.aim("the sessions go on: curfew sessions --subject "+shell.Quote(s.Subject)))
	}
	if len(res.ComeBack) > maxListed {
		a.warnf("more users can come back; -o json lists up to %d", api.MaxListed)
	}
	for _, s := range res.Created {
		a.warnf("%s has created a session for %s, which goes on; %s", s.Creator, s.Subject,
			a.aim("to end it: curfew kill "+s.ID.Short()))
	}
	a.warnOfGrants(res.Grants)
	if l := res.Lock; l != nil && l.Subject != "" && len(l.Users) == 0 {
		advice := "it holds for whoever comes with it, but not after a rename before that"
		if len(res.Near) > 0 {
			advice += "; did you mean: " + strings.Join(res.Near, ", ")
		}
		a.warnf("no known user has the name of this lock: %s", advice)
	}
	if l := res.Lock; l != nil && l.Group != "" && len(res.Sessions) == 0 {
		a.warnf("no live session has the group of this lock: check its spelling, in which letter case counts")
	}
}

// withNear adds names that may be meant to the error of a kill that has matched nothing.
func withNear(err error, near []string) error {
	h, ok := errors.AsType[*hinted](err)
	if !ok || len(near) == 0 {
		return err
	}
	return &hinted{err: err, code: h.code, hint: "did you mean: " + strings.Join(near, ", ") + "? Or " + h.hint}
}

// suggestNames prints names that may be meant, after a list for a name was empty.
func (a *app) suggestNames(ctx context.Context, name string) {
	if name == "" {
		return
	}
	if near, _ := a.client().Near(ctx, name); len(near) > 0 { // older agents have no suggestions
		fmt.Fprintf(a.err, "hint: did you mean: %s\n", text.Clean(strings.Join(near, ", ")))
	}
}
