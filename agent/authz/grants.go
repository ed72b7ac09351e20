// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"slices"
	"strings"
	"time"

	"cel.dev/cel-go/common/ast"

	"github.com/curfew-proxy/curfew/internal/session"
)

// A rule that reads the variable "grants" counts as a rule about the time. So the end of a grant is found like any
// other, and becomes a deadline in the kernel.

const varGrants = "grants"

// HeldGrants is a result of session.Table.GrantsOf. Nobody modifies it.
type HeldGrants []session.TimedGrant

// GrantsIn returns the names of grants that an expression reads. All means that it can read any, because it does more
// than compare them with constants.
func GrantsIn(expr string) (names []string, all bool) {
	env, err := policyEnv()
	if err != nil || !strings.Contains(expr, varGrants) {
		return nil, false
	}
	tree, err := parse(env, expr)
	if err != nil {
		return nil, false // the compiler reports it
	}

	var constants groupUses
	for _, use := range variable(ast.NavigateAST(tree.NativeRep()), varGrants) {
		if !isLoopVariable(use) && !constants.ofList(use) {
			return nil, true
		}
	}
	return constants.names, false
}

// isLoopVariable is true for the second g in list.exists(g, g == "a"). Older rules can have called that grants.
func isLoopVariable(use ast.NavigableExpr) bool {
	for inner := use; ; {
		outer, found := inner.Parent()
		if !found {
			return false
		}

		inBody := outer.Kind() == ast.ComprehensionKind && outer.AsComprehension().IterRange().ID() != inner.ID()
		if inBody && outer.AsComprehension().IterVar() == use.AsIdent() {
			return true
		}
		inner = outer
	}
}

// inForce returns the grants that hold at in.Now.
func (in Input) inForce() (list HeldGrants) {
	if in.Grants == nil {
		return nil
	}
	for _, g := range *in.Grants {
		if g.HoldsAt(in.Now) {
			list = append(list, g)
		}
	}
	return list
}

// grantNames returns the value of the variable.
func (in Input) grantNames() []string {
	names := []string{}
	for _, g := range in.inForce() {
		names = append(names, g.Name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// grantUse is a result of GrantsIn.
type grantUse struct {
	names []string
	all   bool
}

func grantUseOf(expr string) *grantUse {
	names, all := GrantsIn(expr)
	return &grantUse{names, all}
}

// ReadsGrant reports whether the result of a policy can depend on a grant.
func (p *Program) ReadsGrant(name string) bool {
	return p.grants.all || slices.Contains(p.grants.names, name)
}

// NamedGrants returns the names from GrantsIn. Do not modify them.
func (p *Program) NamedGrants() []string { return p.grants.names }

// GrantEndingAt returns the name of the grant whose end is a result of AllowsUntil, or "".
func (in Input) GrantEndingAt(end time.Time) string {
	for _, g := range in.inForce() {
		if end.Sub(g.Until).Abs() <= precision {
			return g.Name
		}
	}
	return ""
}

// NextEndForRequests returns the first grant to end by a limit that some requests may need. It leaves out a grant that
// another one extends, and one whose end ends the connection, too: AllowsUntil finds that.
func (p *Program) NextEndForRequests(in Input, limit time.Time) (_ session.TimedGrant, found bool) {
	held := in.inForce()
	slices.SortFunc(held, func(a, b session.TimedGrant) int { return a.Until.Compare(b.Until) })

	for _, g := range held {
		if !p.seesRequest || !p.ReadsGrant(g.Name) || g.Until.After(limit) {
			continue
		}

		in.Now = g.Until.Add(precision)
		if !slices.Contains(in.grantNames(), g.Name) && p.undecided(in) {
			return g, true
		}
	}
	return session.TimedGrant{}, false
}

// withGrants returns the same rules for one person, whose grants they need not look up.
func (s *Set) withGrants(held HeldGrants) *Set {
	fixed := *s
	fixed.grantsOf = func(*session.Identity) []session.TimedGrant { return held }
	return &fixed
}
