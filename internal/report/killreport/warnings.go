// SPDX-License-Identifier: Apache-2.0

package killreport

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/listing"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// waysBack returns the ways in which the users of a kill may still have access, each with the command against it.
func (k Kill) waysBack() (warnings []string) {
	res := k.Result
	warn := func(format string, args ...any) { warnings = append(warnings, fmt.Sprintf(format, args...)) }

	reason := cmp.Or(strings.TrimSpace(k.Request.Reason), "TEXT")
	for _, c := range firstOf(res.ComeBack) {
		lock := "curfew lock --subject " + shell.Quote(c.Subject) + " --reason " + shell.Quote(reason)
		if !c.Session.IsZero() {
			lock = "curfew kill --lock " + c.Session.Short() + " --reason " + shell.Quote(reason)
		}
		warn("%s; to prevent this, run: %s", c, lock)
	}
	if len(res.ComeBack) > maxListed {
		warn("more users can sign in again; -o json lists up to %d", api.MaxListed)
	}

	for _, s := range firstOf(res.Spared) {
		warn("%s also had that name but was spared; to see the sessions that are still live, run: "+
			"curfew sessions --subject %s",
			s.Name, shell.Quote(s.Subject))
	}
	for _, s := range res.Created {
		warn("%s created a session for %s, which is still live; to terminate it, run: "+
			"curfew kill %s", s.Creator, s.Subject, s.ID.Short())
	}
	warnings = append(warnings, GrantsLeft(res.Grants, k.hasSignedOut)...)

	if res.WouldLock {
		warn("the kill would also lock the user, because the provider doesn't report when it authenticates users (auth_time)")
	}
	if l := res.Lock; l != nil && !k.Request.Lock {
		warn("the kill also locked %s, because the provider doesn't report when it authenticates users (auth_time) and "+
			"its cookie would be enough to sign in again; end the user's sessions at the provider, then run: "+
			"curfew unlock %s", l.Target(), l.ID)
	}
	if l := res.Lock; l != nil && l.Subject != "" && len(l.Users) == 0 {
		advice := "the lock will apply to anyone who signs in with it, " +
			"but not to a user who is renamed first or withholds the name"
		if len(res.Near) > 0 && !res.Judged(k.Request).MatchedNobody() { // otherwise, the verdict has them
			advice += "; did you mean: " + strings.Join(res.Near, ", ")
		}
		warn("no known user has this name; %s", advice)
	}
	if l := res.Lock; l != nil && l.Group != "" && res.FoundNobody() {
		warn("no live session belongs to this group; the lock will apply to anyone who signs in with it")
	}
	return warnings
}

// hasSignedOut reports whether the kill has left a person no session. It also lists grants that its people have given.
func (k Kill) hasSignedOut(user session.Identity) bool {
	req := k.Request
	isNamed := req.Subject != "" && user.HasName(req.Subject) && len(k.Result.Spared) == 0
	reachedAll := k.Result.Judged(req).Over && len(k.Result.SecondCluster) == 0
	return req.EndsWholeAccess() && (req.All || isNamed) && reachedAll
}

// finishedStatements returns the warning for api.KillResult.StatementsMayHaveCommitted, or nil.
func finishedStatements(res api.KillResult) []string {
	if res.StatementsMayHaveCommitted == 0 {
		return nil
	}
	return []string{listing.Count(res.StatementsMayHaveCommitted, "statement") +
		" finished without being canceled and may have committed; see: curfew audit --action statement"}
}

// GrantsLeft returns a warning for each grant that a command has left in force. IsSignedOut may be nil.
func GrantsLeft(list []api.Grant, isSignedOut func(holder session.Identity) bool) (warnings []string) {
	for _, g := range firstOf(list) {
		keeps := fmt.Sprintf("%s keeps the grant %s from %s for %s", Holder(g), g.Name, g.By, display.More(g.Left.Duration()))
		if isSignedOut != nil && isSignedOut(g.User) {
			keeps += ", but can't use it without signing in again"
		}
		warnings = append(warnings, keeps+"; to revoke it, run: curfew revoke "+shell.Quote(g.ID))
	}

	if len(list) > maxListed {
		warnings = append(warnings, "more grants remain in effect; list them with: curfew grants")
	}
	return warnings
}

// Holder returns a name of a grant's holder that the person cannot have chosen.
func Holder(g api.Grant) string { return cmp.Or(g.User.Verified().Email, g.User.Subject) }
