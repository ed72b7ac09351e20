// SPDX-License-Identifier: Apache-2.0

package cuts

import (
	"context"
	"reflect"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
)

// compareRights groups the people who would gain or lose a role, or the right to give or take a grant.
func (c *Config) compareRights(ctx context.Context, people []*person, old authz.Policy,
	next *authz.Authorizer) (list []api.AccessChange, complete bool) {
	before := old.RulesOfRights()
	after := c.Policy.RulesOfRights()
	if reflect.DeepEqual(before, after) && len(c.Orphans) == 0 {
		return nil, true
	}

	changes, complete := comparePeople(ctx, people, c.Authorizer.Rights, next.Rights)
	for _, change := range changes {
		change.Right = change.Account
		change.Account = ""
		if change.Before != change.After || !slices.Equal(before[change.Right], after[change.Right]) {
			list = append(list, change)
		}
	}
	return list, complete
}
