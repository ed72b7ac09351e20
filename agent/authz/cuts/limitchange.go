// SPDX-License-Identifier: Apache-2.0

package cuts

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// This file tells an operator after a reload whom each changed limit applies to, and who keeps a grant.
// It only compares two configurations.

// Whom a new limit applies to.
const (
	newSessions    = "applies to new sessions; live sessions keep their old time limits"
	newSignIns     = "applies to new sign-ins; live sessions aren't affected"
	liveSessions   = "also applies to live sessions"
	newConnections = "applies to new connections; open connections keep the old setting"
	untilUpgrade   = newConnections + " until the next upgrade"
	admission      = "applies to new connections; open connections aren't affected"
	atOnce         = "applies immediately, including to open connections"
)

// ExplainLimits returns a line for each limit that differs, or "". It leaves out the limits that need a restart. Brief has
// a line for each effect instead, without names and commands.
func ExplainLimits(old, now *config.Config) (full, brief string) {
	var r limitReport
	r.compareSessions(old.Sessions, now.Sessions)
	r.note("limits.old_process_age", "", old.Limits.OldProcessAge != now.Limits.OldProcessAge, atOnce)
	r.note("limits.drain_timeout", "", old.Limits.DrainTimeout != now.Limits.DrainTimeout, "applies to the next shutdown")
	r.note("cluster.strict_after", "", old.Cluster.StrictAfter != now.Cluster.StrictAfter, atOnce)

	for was, is := range pairs(old.Providers, now.Providers, func(p *config.Provider) string { return p.Name }) {
		r.note("revalidate", is.Name, was.Revalidate != is.Revalidate, liveSessions)
	}
	for was, is := range pairs(old.Machines, now.Machines, func(m *config.Machine) string { return m.Name }) {
		r.note("max_age", is.Name, was.MaxAge != is.MaxAge, newSignIns)
	}
	for was, is := range pairs(old.Services, now.Services, (*config.Service).Key) {
		r.compareService(was, is)
	}
	return r.full(), r.brief()
}

func (r *limitReport) compareSessions(was, is config.Sessions) {
	timeLimit := func(key string, changed, tighter bool, remedy string) {
		if !tighter {
			remedy = "users can get the new limits with: curfew extend"
		}
		r.note("sessions."+key, "", changed, newSessions+"; "+remedy)
	}
	const killAll = "to terminate all sessions: curfew kill --all --spare-processes"

	timeLimit("absolute_timeout", was.AbsoluteTimeout != is.AbsoluteTimeout, is.AbsoluteTimeout < was.AbsoluteTimeout,
		fmt.Sprintf(`to terminate older sessions: curfew kill --where 'now - session.created > duration("%s")' `+
			"--spare-processes", is.AbsoluteTimeout))
	timeLimit("max_auth_age", was.MaxAuthAge != is.MaxAuthAge, shorter(was.MaxAuthAge, is.MaxAuthAge),
		fmt.Sprintf(`to terminate older sessions: curfew kill --where 'session.method in ["browser", `+
			`"device"] && now - identity.auth_time > duration("%s")' --spare-processes`, is.MaxAuthAge))
	timeLimit("idle_timeout", was.IdleTimeout != is.IdleTimeout, shorter(was.IdleTimeout, is.IdleTimeout), killAll)
	timeLimit("ends_at", was.EndsAt != is.EndsAt || was.TimeZone != is.TimeZone, is.EndsAt != "", killAll)

	r.note("sessions.forbid_keep_active", "", was.ForbidKeepActive != is.ForbidKeepActive, liveSessions)
	r.note("sessions.max_per_user", "", was.MaxPerUser != is.MaxPerUser, newSignIns)
	r.note("sessions.reauthenticate", "", !slices.Equal(was.ReauthenticateAfter(), is.ReauthenticateAfter()), newSignIns)
}

func (r *limitReport) compareService(was, is *config.Service) {
	r.note("absolute_timeout", is.Name, was.AbsoluteTimeout != is.AbsoluteTimeout, newConnections)
	r.note("idle_timeout", is.Name, was.IdleTimeout != is.IdleTimeout, untilUpgrade)
	r.note("pause_timeout", is.Name, was.PauseTimeout != is.PauseTimeout, newConnections)
	r.note("idle_counts", is.Name, was.IdleCounts != is.IdleCounts, newConnections)
	r.note("count_keepalives", is.Name, was.CountKeepAlives != is.CountKeepAlives, newConnections)
	r.note("ignore_activity", is.Name, was.IgnoreActivity != is.IgnoreActivity, untilUpgrade)
	r.note("max_connections", is.Name, was.MaxConnections != is.MaxConnections, admission)
	r.note("require.max_age", is.Name, was.Require.MaxAge != is.Require.MaxAge, admission)
	r.note("partition", is.Name, was.Partition != is.Partition, atOnce)

	if was.OPA != nil && is.OPA != nil {
		r.note("opa.revalidate", is.Name, was.OPA.Revalidate != is.OPA.Revalidate, atOnce)
	}
}

// shorter compares two limits for which zero means none.
func shorter(was, is time.Duration) bool { return is != 0 && (was == 0 || is < was) }

// pairs returns the entries that are in both lists under the same name.
func pairs[T any](old, now []T, nameOf func(*T) string) iter.Seq2[*T, *T] {
	byName := make(map[string]*T, len(old))
	for i := range old {
		byName[nameOf(&old[i])] = &old[i]
	}

	return func(yield func(was, is *T) bool) {
		for i := range now {
			if was := byName[nameOf(&now[i])]; was != nil && !yield(was, &now[i]) {
				return
			}
		}
	}
}

// limitReport has the changed limits in the order in which they were found.
type limitReport []change

type change struct {
	key, effect string
	owners      []string // the services, providers or machines
}

// note adds a limit if it has changed. The owner is empty for a limit of the whole agent.
func (r *limitReport) note(key, owner string, changed bool, effect string) {
	if !changed {
		return
	}

	i := slices.IndexFunc(*r, func(c change) bool { return c.key == key })
	if i < 0 {
		i = len(*r)
		*r = append(*r, change{key: key, effect: effect})
	}
	if owner != "" && !slices.Contains((*r)[i].owners, owner) { // two services can share a name
		(*r)[i].owners = append((*r)[i].owners, owner)
	}
}

func (r limitReport) full() string {
	var lines []string
	for _, c := range r {
		name := c.key
		if len(c.owners) > 0 {
			name += " for " + listing.FirstFew(c.owners, ", ")
		}
		lines = append(lines, name+": "+c.effect)
	}
	return strings.Join(lines, "\n")
}

func (r limitReport) brief() string {
	keys := map[string][]string{}
	for _, c := range r {
		effect, _, _ := strings.Cut(c.effect, ";")
		keys[effect] = append(keys[effect], c.key)
	}

	var lines []string
	for _, effect := range slices.Sorted(maps.Keys(keys)) {
		lines = append(lines, strings.Join(keys[effect], ", ")+": "+effect)
	}
	return strings.Join(lines, "\n")
}
