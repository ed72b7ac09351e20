// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"errors"
	"fmt"
	"slices"

	"github.com/curfew-proxy/curfew/agent/session"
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

func compileAdmins(rules []AdminRule) ([]adminRule, error) {
	list := make([]adminRule, len(rules))
	var errs []error
	compiled := programs{}
	for i, r := range rules {
		p, err := compiled.compile(r.Allow, Compile)
		if err != nil {
			errs = append(errs, fmt.Errorf("policy of administrators %d: %w", i+1, err))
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
