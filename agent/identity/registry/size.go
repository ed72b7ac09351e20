// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"context"
	"errors"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// refuseTooLarge returns an *api.Error for a new session that could not reach the other nodes.
func (r *Registry) refuseTooLarge(s *session.Session) error {
	if err := r.Cluster.CheckSize(s); err != nil {
		return &api.Error{Code: api.CodeForbidden, Message: err.Error(), Cause: err,
			Hint: "tell your administrator that the provider should only send the groups that rules use"}
	}
	return nil
}

// endIfTooLarge ends a session whose new claims could not reach the other nodes. It then returns a *session.EndedError.
func (r *Registry) endIfTooLarge(id session.ID, who session.Identity) error {
	s, err := r.Table.ByID(id)
	if !session.NotEnded(err) {
		return nil
	}

	s.Identity = who
	tooLarge := r.Cluster.CheckSize(&s)
	if tooLarge == nil {
		return nil
	}

	end := session.End{Reason: session.ReasonTooManyGroups, By: who.Issuer, Message: tooLarge.Error(), At: r.Clock.Wall()}
	return errors.Join(&session.EndedError{ID: id, End: end}, r.End(context.Background(), id, end))
}
