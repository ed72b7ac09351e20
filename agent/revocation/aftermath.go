// SPDX-License-Identifier: Apache-2.0

//go:build linux

package revocation

import (
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/session"
)

// addAftermath adds to the result of a kill how its users may still have access, and after a miss who may be meant.
func (k *Killer) addAftermath(res *api.KillResult, req api.KillRequest, ended []session.Ended) {
	killed := make(map[[2]string]bool, len(ended))
	if req.Subject != "" && req.Plain() && !req.Lock && len(ended) == 0 {
		ended = k.signedOut(req.Subject)
	}
	for _, e := range ended {
		key := [2]string{e.User.Issuer, e.User.Subject}
		if !killed[key] && len(res.ComeBack) < api.MaxListed {
			if why := k.wayBack(e); why != "" {
				res.ComeBack = append(res.ComeBack, k.comeBack(e, why))
			}
		}
		killed[key] = true
	}
	for _, s := range k.Table.CreatedBy(func(creator *session.Identity) bool {
		return killed[[2]string{creator.Issuer, creator.Subject}] || creator.HasName(req.Subject)
	}) {
		res.Created = append(res.Created, api.CreatedSession{ID: s.ID, Subject: s.Identity.Subject, Creator: s.Creator.Label()})
	}
	_, spared := k.Table.Resolve(usersOf(req))
	for _, i := range spared {
		if live, _ := k.Table.CountOf(i.Issuer, i.Subject); live > 0 && len(res.Spared) < api.MaxListed {
			res.Spared = append(res.Spared, api.SparedUser{Name: i.Label(), Subject: i.Subject})
		}
	}
	if req.Subject != "" && len(res.Sessions) == 0 {
		res.Near = k.Near(req.Subject)
	}
}

func (k *Killer) comeBack(e session.Ended, why string) api.ComeBack {
	c := api.ComeBack{Name: e.User.Label(), Subject: e.User.Subject, Why: why}
	if meant, _ := k.Table.Resolve(session.Match{Name: c.Subject}); len(meant) > 1 {
		for _, s := range k.Table.Select(session.Selector{Issuer: e.User.Issuer, Subject: c.Subject}, true) {
			c.Session = s.Session.ID // e has none if the user was signed out
		}
	}
	return c
}

// signedOut returns a stand-in for a session of each person with a name who has had one lately.
func (k *Killer) signedOut(name string) (list []session.Ended) {
	people, _ := k.Table.Resolve(session.Match{Name: name})
	for _, i := range people {
		if k.Table.Reauthentication(i, "", nil).Known {
			list = append(list, session.Ended{User: &i, Method: session.MethodBrowser})
		}
	}
	return list
}

// wayBack returns why the user of a killed session can get a new one without a password, or "".
func (k *Killer) wayBack(s session.Ended) string {
	switch {
	case s.Method == session.MethodControl || s.Method == "" || k.Reauthenticate == nil:
		return ""
	case k.Table.CheckLocks(*s.User) != nil:
		return ""
	case s.Method == session.MethodToken:
		return api.ComeBackMachine
	case !slices.Contains(k.Reauthenticate(), session.AfterKill):
		return api.ComeBackNotRequired
	case !k.Table.Reauthentication(session.Identity{Issuer: s.User.Issuer}, "", nil).Timed:
		return api.ComeBackUnchecked
	}
	return ""
}

// allNodes returns the outcome at every node, given those of KilledNodes.
func (k *Killer) allNodes(some []api.KilledNode) []api.KilledNode {
	if k.AllNodes == nil {
		return some
	}
	return k.AllNodes(some)
}
