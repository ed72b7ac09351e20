// SPDX-License-Identifier: Apache-2.0

//go:build linux

package revocation

import (
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/session"
)

// addAftermath adds to the result of a kill how its users may still have access, and after a miss who may be meant.
func (k *Killer) addAftermath(res *api.KillResult, req api.KillRequest, endings []session.Ending) {
	killed := map[[2]string]bool{}
	if req.Subject != "" && req.Plain() && !req.Lock && len(endings) == 0 {
		endings = k.signedOut(req.Subject)
	}
	for i := range endings {
		s := &endings[i].Session
		key := [2]string{s.Identity.Issuer, s.Identity.Subject}
		if killed[key] {
			continue
		}
		killed[key] = true
		if why := k.wayBack(s); why != "" && len(res.ComeBack) < api.MaxListed {
			res.ComeBack = append(res.ComeBack, api.ComeBack{Name: s.Identity.Label(), Subject: s.Identity.Subject, Why: why})
		}
	}
	for _, s := range k.Table.CreatedBy(func(creator *session.Identity) bool {
		return killed[[2]string{creator.Issuer, creator.Subject}] || creator.HasName(req.Subject)
	}) {
		res.Created = append(res.Created, api.CreatedSession{ID: s.ID, Subject: s.Identity.Subject, Creator: s.Creator.Label()})
	}
	if req.Subject != "" && len(res.Sessions) == 0 {
		res.Near = k.Near(req.Subject)
	}
}

// signedOut returns a stand-in for a session of each person with a name who has had one lately.
func (k *Killer) signedOut(name string) (list []session.Ending) {
	for _, i := range k.Table.People() {
		if i.HasName(name) && k.Table.Reauthentication(i, "", nil).Known {
			s := session.Session{Identity: i, Facts: session.Facts{Method: session.MethodBrowser}}
			list = append(list, session.Ending{Session: s})
		}
	}
	return list
}

// wayBack returns why the user of a killed session can get a new one without a password, or "".
func (k *Killer) wayBack(s *session.Session) string {
	switch {
	case s.Method == session.MethodControl || s.Method == "" || k.Reauthenticate == nil:
		return ""
	case k.Table.CheckLocks(s.Identity) != nil:
		return ""
	case s.Method == session.MethodToken:
		return api.ComeBackMachine
	case !slices.Contains(k.Reauthenticate(), session.AfterKill):
		return api.ComeBackNotRequired
	case !k.Table.Reauthentication(s.Identity, s.SID, nil).Timed:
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
