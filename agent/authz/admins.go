// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"errors"
	"fmt"
	"slices"

	"github.com/curfew-proxy/curfew/internal/session"
)

// AdminRule gives roles to the users that an expression allows. In the expression, service.name is empty.
type AdminRule struct {
	Allow string
	Roles []string
}

type adminRule struct {
	program *Program
	roles   []string
}

// adminRules has the rules of a Policy that are about no service. They see no grants.
type adminRules struct{ roles, give, take []adminRule }

func compileAdminRules(p Policy) (*adminRules, error) {
	roles, rolesErr := compileAdmins(p.Admins)
	give, giveErr := compileAdmins(p.Givers)
	take, takeErr := compileAdmins(p.Takers)
	return &adminRules{roles, give, take}, errors.Join(rolesErr, giveErr, takeErr)
}

func compileAdmins(rules []AdminRule) ([]adminRule, error) {
	list := make([]adminRule, len(rules))
	var errs []error
	compiled := programs{}
	for i, r := range rules {
		p, err := compiled.compile(r.Allow, Compile)
		if err != nil {
			errs = append(errs, fmt.Errorf("administrator policy %d: %w", i+1, err))
		}
		list[i] = adminRule{p, r.Roles}
	}
	return list, errors.Join(errs...)
}

// rolesOf returns the roles that rules give to the user of a session. A rule that fails gives none. Sessions that an operator has created
// never have a role. Otherwise an administrator who may create sessions could get every other role.
func rolesOf(rules []adminRule, in Input) []string {
	if in.Session.Method == session.MethodControl {
		return nil
	}
	var roles []string
	for _, r := range rules {
		if ok, err := r.program.Allow(in); err == nil && ok {
			roles = append(roles, r.roles...)
		}
	}
	slices.Sort(roles)
	return slices.Compact(roles)
}
