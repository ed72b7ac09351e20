// SPDX-License-Identifier: Apache-2.0

package cuts

import (
	"context"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
)

// compareRights groups the people who would gain or lose a role, or the right to give or take a grant.
func compareRights(ctx context.Context, people []*person, old, next *authz.Authorizer) (_ []api.AccessChange, complete bool) {
	changes, complete := comparePeople(ctx, people, old.Rights, next.Rights)
	for i := range changes {
		changes[i].Right = changes[i].Account
		changes[i].Account = ""
	}
	return changes, complete
}

// rightsPart returns the part of a policy that gives rights, for comparing.
func rightsPart(p authz.Policy) []any { return []any{p.Admins, p.Givers, p.Takers} }
