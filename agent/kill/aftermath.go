// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// addAftermath adds to the result of a kill how its users may still have access, and after a miss who may be meant.
func (x *Executor) addAftermath(res *api.KillResult, req api.KillRequest, ended []session.Ended) {
	res.Grants = x.grantsOfKilled(req, ended)

	killed := make(map[[2]string]bool, len(ended))
	if req.Subject != "" && req.Plain() && !req.Lock && len(ended) == 0 {
		ended = x.signedOut(req.Subject)
	}
	for _, e := range ended {
		key := [2]string{e.User.Issuer, e.User.Subject}
		if !killed[key] && len(res.ComeBack) < api.MaxListed {
			if why := x.wayBack(e); why != "" {
				res.ComeBack = append(res.ComeBack, x.comeBack(e, why))
			}
		}
		killed[key] = true
	}
	x.addPrograms(res, req)
	x.addCreated(res, req, ended)

	_, spared := x.Table.Resolve(usersOf(req))
	for _, i := range spared {
		if live, _ := x.Table.CountOf(i.Issuer, i.Subject); live > 0 && len(res.Spared) < api.MaxListed {
			res.Spared = append(res.Spared, api.SparedUser{Name: i.Label(), Subject: i.Subject})
		}
	}
	if req.Subject != "" && len(res.Sessions) == 0 {
		res.Near = x.Near(req.Subject)
	}
}

// addCreated adds the live sessions that the people created as administrators, or that were created under their names.
func (x *Executor) addCreated(res *api.KillResult, req api.KillRequest, ended []session.Ended) {
	killed := make(map[person]bool, len(ended))
	for _, e := range ended {
		killed[personOf(e.User)] = true
	}

	isKilled := func(creator *session.Identity) bool { return killed[personOf(creator)] || creator.HasName(req.Subject) }
	for _, s := range x.Table.CreatedBy(isKilled) {
		res.Created = append(res.Created, api.CreatedSession{ID: s.ID, Subject: s.Identity.Subject, Creator: s.Creator.Label()})
	}
	x.addCreatedFor(res, req, ended)
}

// addCreatedFor adds the sessions that were created under a name of the people. Their issuer is another one, so an order
// about one person spares them.
func (x *Executor) addCreatedFor(res *api.KillResult, req api.KillRequest, ended []session.Ended) {
	var people []session.Identity
	switch {
	case req.Subject != "" && req.Selectors() == api.KillRequest{Issuer: req.Issuer, Subject: req.Subject}:
		people, _ = x.Table.Resolve(usersOf(req))
	case req.Session != "" && (req.Lock || len(ended) == 0): // the repeat of a lock is a kill of the ended session
		s, _, _ := x.Table.Get(req.Session) // an unknown session has no names
		people = []session.Identity{s.Identity}
	}

	var names []string
	for _, p := range people {
		names = append(names, p.Subject, p.UserName, p.UPN, p.Email)
	}

	for _, name := range sortedSet(names) {
		if name == "" {
			continue
		}

		for _, e := range x.Table.Select(session.Selector{Issuer: session.MethodControl, Subject: name}, false) {
			s := e.Session
			isListed := slices.ContainsFunc(res.Created, func(c api.CreatedSession) bool { return c.ID == s.ID })
			if isListed || len(res.Created) >= api.MaxListed {
				continue
			}

			created := api.CreatedSession{ID: s.ID, Subject: s.Identity.Subject, Creator: "root"}
			if s.Creator != nil {
				created.Creator = s.Creator.Label()
			}
			res.Created = append(res.Created, created)
		}
	}
}

func (x *Executor) comeBack(e session.Ended, why string) api.ComeBack {
	c := api.ComeBack{Name: e.User.Label(), Subject: e.User.Subject, Why: why}
	if meant, _ := x.Table.Resolve(session.Match{Name: c.Subject}); len(meant) > 1 {
		for _, s := range x.Table.Select(session.Selector{Issuer: e.User.Issuer, Subject: c.Subject}, true) {
			c.Session = s.Session.ID // e has none if the user was signed out
		}
	}
	return c
}

// signedOut returns a stand-in for a session of each person with a name who has had one lately.
func (x *Executor) signedOut(name string) (list []session.Ended) {
	people, _ := x.Table.Resolve(session.Match{Name: name})
	for _, i := range people {
		if x.Table.Reauthentication(i, "", nil).Known {
			list = append(list, session.Ended{User: &i, Method: session.MethodBrowser})
		}
	}
	return list
}

// wayBack returns why the user of a killed session can get a new one without a password, or "".
func (x *Executor) wayBack(s session.Ended) string {
	switch {
	case s.Method == session.MethodControl || s.Method == session.MethodDrill || s.Method == "":
		return ""
	case x.Table.CheckLocks(*s.User) != nil:
		return ""
	case s.Method == session.MethodToken:
		return api.ComeBackMachine
	case !x.reauthenticatesAfterKill():
		return api.ComeBackNotRequired
	case !x.reportsAuthTime(s.User.Issuer):
		return api.ComeBackUnchecked
	}
	return ""
}
