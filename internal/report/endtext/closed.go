// SPDX-License-Identifier: Apache-2.0

package endtext

import (
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// ClosedError is in a refusal by rules that allow the user at other times, or with a grant.
type ClosedError struct {
	Opens time.Time     // in the zone in which to show it; zero if no opening is in sight
	Grant api.GrantNeed // zero if none would help
}

// Closed describes a service that a catalog lists as closed.
func Closed(s api.Service, zone *time.Location) *ClosedError {
	e := &ClosedError{Opens: s.Opens.In(zone)}
	if needs := s.GrantNeeds(); len(needs) > 0 {
		alone := slices.IndexFunc(needs, func(n api.GrantNeed) bool { return n.With == "" })
		e.Grant = needs[max(alone, 0)]
	}
	return e
}

// Error goes on after "db is ".
func (e *ClosedError) Error() string { return e.Until("you have") }

// Until is Error with other words for who needs the grant, such as "the person has".
func (e *ClosedError) Until(whoHas string) string {
	var until []string
	if !e.Opens.IsZero() {
		until = append(until, e.opening())
	}
	if e.Grant.Name != "" {
		until = append(until, whoHas+" "+e.Grant.Describe())
	}

	if len(until) == 0 {
		return "closed: the time allowed by policy has passed"
	}
	return "closed until " + strings.Join(until, ", or until ")
}

func (e *ClosedError) opening() string {
	layout := "Mon 2006-01-02 15:04 MST"
	if e.Opens.Second() != 0 {
		layout = "Mon 2006-01-02 15:04:05 MST"
	}
	return e.Opens.Format(layout)
}

// GrantHint is api.GrantNeed.Hint as a sentence. It has no full stop, because people copy the command at its end.
func GrantHint(need api.GrantNeed) string {
	hint := need.Hint()
	return strings.ToUpper(hint[:1]) + hint[1:]
}
