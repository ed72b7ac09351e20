// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/session"
)

// programsNamed returns the programs that a kill names. They have no sessions, so only the configuration knows them.
func (x *Executor) programsNamed(req api.KillRequest) []config.Program {
	return slices.DeleteFunc(x.Settings.Load().Programs(), func(p config.Program) bool {
		return p.Subject != req.Subject || (req.Issuer != "" && req.Issuer != p.Issuer)
	})
}

// withPrograms adds the programs that a kill names to a list of users.
func (x *Executor) withPrograms(users []session.Identity, req api.KillRequest) []session.Identity {
	for _, p := range x.programsNamed(req) {
		isListed := slices.ContainsFunc(users, func(i session.Identity) bool { return i.Issuer == p.Issuer && i.Subject == p.Subject })
		if !isListed {
			users = append(users, session.Identity{Issuer: p.Issuer, Subject: p.Subject})
		}
	}
	return users
}

// addPrograms says in the result of a kill how the programs that it names keep their access.
func (x *Executor) addPrograms(res *api.KillResult, req api.KillRequest) {
	if req.Lock || !req.EndsWholeAccess() {
		return
	}

	programs := x.programsNamed(req)
	if req.All { // like other machines, programs with an issuer's tokens now need a new one
		programs = slices.DeleteFunc(x.Settings.Load().Programs(), func(p config.Program) bool { return !p.HasSecret })
	}

	for _, p := range programs {
		back := api.ComeBack{Name: p.Subject, Subject: p.Subject, Why: api.ComeBackMachine}
		if p.HasSecret {
			back.Why = api.ComeBackSecret
		}

		isLocked := x.Table.CheckLocks(session.Identity{Issuer: p.Issuer, Subject: p.Subject}) != nil
		if !isLocked && !slices.Contains(res.ComeBack, back) {
			res.ComeBack = slices.Insert(res.ComeBack, 0, back) // a report shows only the first few
		}
	}
	res.ComeBack = res.ComeBack[:min(len(res.ComeBack), api.MaxListed)]
}
