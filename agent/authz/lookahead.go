// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"slices"
	"sort"
	"strings"
	"time"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"

	"github.com/curfew-proxy/curfew/internal/session"
)

// To find out when a rule turns false, it is evaluated for future times: at each full minute, because hours and days
// begin there, and at each time that the rule names. Bisection then finds the moment.

const (
	// lookAhead is how far a review looks. It is longer than two reviewPeriods, because a review can reuse a forecast.
	lookAhead = 90 * time.Second
	// nearFuture is longer than session.WarnBefore. Beyond it, only each full quarter of an hour is tried.
	nearFuture = 15 * time.Minute
	precision  = time.Millisecond
)

// clockUse describes how rules depend on the time. The zero value means not at all.
type clockUse struct {
	readsNow    bool // or grants
	readsGrants bool
	bySecond    bool        // they can change back and forth within a minute
	moments     []time.Time // the times that they name, and those right after them; sorted
}

func clockUseOf(tree *cel.Ast) *clockUse {
	var u clockUse
	visit(tree, func(e ast.Expr) {
		switch strings.TrimPrefix(e.AsIdent(), ".") {
		case "now":
			u.readsNow = true
		case varGrants:
			u.readsNow = true
			u.readsGrants = true
		}

		switch e.AsCall().FunctionName() {
		case overloads.TimeGetSeconds, operators.Modulo:
			u.bySecond = true
		}

		if text, ok := e.AsLiteral().(types.String); ok {
			if at, err := time.Parse(time.RFC3339, string(text)); err == nil {
				u.moments = append(u.moments, at, at.Add(precision))
			}
		}
	})
	return new(clockUse{}.with(u))
}

// with returns the use of two rules together.
func (u clockUse) with(other clockUse) clockUse {
	if !other.readsNow {
		return u
	}

	moments := slices.Concat(u.moments, other.moments)
	slices.SortFunc(moments, time.Time.Compare)
	moments = slices.CompactFunc(moments, time.Time.Equal)
	return clockUse{readsNow: true, readsGrants: u.readsGrants || other.readsGrants,
		bySecond: u.bySecond || other.bySecond, moments: moments}
}

// nextProbe returns the time to try after last, in a search that began at now.
func (u clockUse) nextProbe(now, last time.Time) time.Time {
	step := time.Minute
	if ahead := last.Sub(now); ahead >= nearFuture {
		step = nearFuture
	} else if u.bySecond && ahead < lookAhead {
		step = time.Second
	}
	next := last.Truncate(step).Add(step)

	i, _ := slices.BinarySearchFunc(u.moments, last.Add(1), time.Time.Compare)
	if i < len(u.moments) && u.moments[i].Before(next) {
		return u.moments[i]
	}
	return next
}

// firstRefusal returns the first time after now at which allows is false, or the zero time if it holds up to limit.
func (u clockUse) firstRefusal(now, limit time.Time, allows func(time.Time) bool) time.Time {
	for good := now; u.readsNow && good.Before(limit); {
		probe := u.nextProbe(now, good)
		if allows(probe) {
			good = probe
			continue
		}

		steps := sort.Search(int(probe.Sub(good)/precision), func(i int) bool {
			return allows(probe.Add(-time.Duration(i+1) * precision))
		})
		if end := probe.Add(-time.Duration(steps) * precision); !end.After(limit) {
			return end
		}
		break
	}
	return time.Time{}
}

// AllowsUntil returns when a policy that allows an input stops allowing it. It returns the zero time if the policy
// holds up to limit. More than a quarter of an hour ahead, it can miss a refusal that is shorter than that.
func (p *Program) AllowsUntil(in Input, limit time.Time) time.Time {
	return p.clock.firstRefusal(in.Now, limit, func(at time.Time) bool {
		in.Now = at
		allowed, _ := p.Allow(in) // false after an error
		return allowed
	})
}

// AllowsExtended reports whether a policy about the time would allow an input at a time, if the user extended the
// session now.
func (p *Program) AllowsExtended(in Input, at time.Time) bool {
	ofPerson := in.Session.Method != session.MethodControl && in.Session.Method != session.MethodToken
	if !p.clock.readsNow || !ofPerson {
		return false
	}

	extended := *in.Session
	if !extended.Identity.AuthTime.IsZero() { // otherwise the provider does not report it
		extended.Identity.AuthTime = in.Now
	}
	extended.Deadline = in.Now.Add(extended.Deadline.Sub(extended.Created))
	extended.Created = in.Now

	in.Session = &extended
	in.Now = at
	allowed, _ := p.Allow(in) // false after an error
	return allowed
}
