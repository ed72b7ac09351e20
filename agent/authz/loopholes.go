// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"net/netip"
	"slices"
	"strings"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"

	"github.com/curfew-proxy/curfew/internal/service/loophole"
	"github.com/curfew-proxy/curfew/internal/session"
)

// editableNames are the fields of identity that users can change at many providers.
var editableNames = []string{"name", "user_name", "upn"}

// freeMail are domains at which anybody gets an address.
var freeMail = []string{"gmail.com", "outlook.com", "hotmail.com", "icloud.com"}

// FindLoophole returns how users of some providers can get past valid rules that must all hold. It judges only people
// who sign in, so a condition for machines or created sessions has no loophole.
func FindLoophole(rules []string, providers []loophole.Provider) loophole.Kind {
	j, ok := newJudge(rules)
	if !ok {
		return loophole.None // Compile reports it
	}

	for _, p := range providers {
		switch {
		case p.HasScopes && j.excludes(p.Issuer, "groups"):
			return loophole.ExcludesGroup
		case j.trustsNames(p.Issuer):
			return loophole.EditableName
		case p.IsPublic && j.admitsStranger(p.Issuer):
			return loophole.Anybody
		}
	}
	if j.mixesIssuers(providers) {
		return loophole.AnyIssuer
	}
	return loophole.None
}

// excludesAddress reports whether a user could pass a rule by signing in without an email address.
func excludesAddress(expr string) bool {
	if !strings.Contains(expr, "email") {
		return false
	}
	j, ok := newJudge([]string{expr})
	return ok && j.excludes("", "email")
}

// judge tries tricks on parsed rules.
type judge struct {
	env   *cel.Env
	rules []ast.NavigableExpr
}

func newJudge(rules []string) (j judge, ok bool) {
	env, err := webEnv()
	if err != nil {
		return j, false
	}

	j.env = env
	for _, rule := range rules {
		tree, err := parse(env, rule)
		if err != nil {
			return j, false
		}
		j.rules = append(j.rules, ast.NavigateAST(tree.NativeRep()))
	}
	return j, true
}

// excludes reports whether the lack of a claim helps a user to pass.
func (j judge) excludes(issuer, claim string) bool {
	lacking := stranger(issuer)
	lacking.Email = ""

	test := func(e ast.NavigableExpr) outcome {
		if readsClaim(e, claim) {
			return forced(j.holds(e, lacking, session.MethodBrowser))
		}
		return j.bySignIn(e, issuer)
	}

	var choices []string
	if claim == "groups" {
		choices = choicesIn(j.rules)
	}
	return trick{test: test, losesClaims: true}.ofChoices(j.rules, choices).forTrue
}

// trustsNames reports whether a new name helps a user to pass, other than one whom the rules name anyway.
func (j judge) trustsNames(issuer string) bool {
	test := func(e ast.NavigableExpr) outcome {
		switch {
		case readsClaim(e, editableNames...):
			return forced(true).either(forced(false))
		case readsClaim(e, "subject"):
			return fixed(j.holds(e, stranger(issuer), session.MethodBrowser))
		}
		return j.bySignIn(e, issuer)
	}
	return trick{test: test}.ofAll(j.rules).forTrue
}

// admitsStranger reports whether somebody who just registered can pass, from anywhere on the internet.
func (j judge) admitsStranger(issuer string) bool {
	test := func(e ast.NavigableExpr) outcome {
		if readsClaim(e, "groups", "subject", "email") || len(variable(e, "source"))+len(variable(e, varGrants)) > 0 {
			var result outcome
			for _, user := range strangersFor(e, issuer) {
				result = result.either(fixed(j.holds(e, user, session.MethodBrowser)))
			}
			return result
		}
		return j.bySignIn(e, issuer)
	}
	return trick{test: test}.ofAll(j.rules).canBeTrue
}

// strangersFor returns users whom anybody can register: one with a group of their own, those with a free mailbox, and
// those whose address at a domain of their own contains a text from the test.
func strangersFor(test ast.NavigableExpr, issuer string) []session.Identity {
	plain := stranger(issuer)
	inGroup := plain
	inGroup.Groups = []string{plain.Subject}
	list := []session.Identity{plain, inGroup}
	if !readsClaim(test, "email") || looksUpField(test) { // a list of addresses can be long
		return list
	}

	var addresses []string
	for _, domain := range freeMail {
		addresses = append(addresses, "~stranger~@"+domain)
	}
	for _, literal := range ast.MatchDescendants(test, ast.KindMatcher(ast.LiteralKind)) {
		switch text, _ := literal.AsLiteral().Value().(string); {
		case strings.HasPrefix(text, "@"):
			addresses = append(addresses, "~stranger~"+text+".~elsewhere~")
		case strings.Contains(text, "@"):
			addresses = append(addresses, text+".~elsewhere~")
		case !strings.HasPrefix(text, "."): // else it would be a subdomain
			addresses = append(addresses, text+"@~elsewhere~", "~stranger~@~"+text)
		}
	}

	for _, address := range addresses {
		plain.Email = address
		list = append(list, plain)
	}
	return list
}

// looksUpField reports whether a test looks for a whole field in a list.
func looksUpField(test ast.NavigableExpr) bool {
	call := test.AsCall()
	return call.FunctionName() == operators.In && call.Args()[0].Kind() == ast.SelectKind
}

// mixesIssuers reports whether a group or a subject helps a user to pass where the rules don't tell issuers apart. A
// verified address means the same person at every issuer.
func (j judge) mixesIssuers(providers []loophole.Provider) bool {
	if !slices.ContainsFunc(providers, func(p loophole.Provider) bool { return p.Issuer != providers[0].Issuer }) {
		return false
	}

	test := func(e ast.NavigableExpr) outcome {
		namesUser := readsClaim(e, "groups", "subject")
		switch readsIssuer := readsClaim(e, "issuer"); {
		case readsIssuer && namesUser:
			return outcome{} // neither true nor false: what depends on this test is tied to an issuer
		case namesUser:
			has := j.holds(e, stranger(""), session.MethodBrowser)
			return fixed(has).either(forced(!has))
		}

		unlisted := j.bySignIn(e, "unlisted")
		for _, p := range providers {
			if j.bySignIn(e, p.Issuer) != unlisted {
				return outcome{}
			}
		}
		return unlisted
	}
	return trick{test: test}.ofAll(j.rules).forTrue
}

// bySignIn evaluates a test that depends only on where and how a person signed in. Any other test is open, and so is
// one of the issuer if that is empty.
func (j judge) bySignIn(test ast.NavigableExpr, issuer string) outcome {
	known := len(fieldUses(test, "session", "method"))
	if issuer != "" {
		known += len(fieldUses(test, "identity", "issuer"))
	}
	if known == 0 || known < len(variablesIn(test)) {
		return open
	}

	inBrowser := j.holds(test, stranger(issuer), session.MethodBrowser)
	withCode := j.holds(test, stranger(issuer), session.MethodDevice)
	return fixed(inBrowser).either(fixed(withCode))
}

// stranger returns a user without groups whom no rule names.
func stranger(issuer string) session.Identity {
	return session.Identity{Issuer: issuer, Subject: "~stranger~", Email: "~stranger~@~elsewhere~"}
}

// holds evaluates one test for a user without groups. An error counts as false, as it does in a rule.
func (j judge) holds(test ast.NavigableExpr, user session.Identity, method string) bool {
	if testsMembership(test) {
		return false // the usual test, of which a file can have thousands
	}

	program, err := j.env.PlanProgram(ast.NewAST(test, ast.NewSourceInfo(nil)), cel.CostLimit(costOfPolicy))
	if err != nil {
		return false
	}

	const someName = "~some~" // an empty name would be a prefix of everything
	in := Input{Session: &session.Session{Method: method}, Service: someName, Node: someName,
		Connector: &Connector{Name: someName}, Source: netip.AddrFrom4([4]byte{240, 0, 0, 1})} // a reserved address
	holds, _ := eval(program, in.variables(user))
	return holds
}

// readsClaim reports whether a test depends on one of some fields of identity. Testing whether a text is empty
// doesn't count.
func readsClaim(test ast.NavigableExpr, fields ...string) bool {
	return slices.ContainsFunc(fields, func(field string) bool {
		uses := fieldUses(test, "identity", field)
		return field == "groups" && len(uses) > 0 || slices.ContainsFunc(uses, readsValue)
	})
}

// fieldUses returns all uses of a field of a variable.
func fieldUses(root ast.NavigableExpr, name, field string) (uses []ast.NavigableExpr) {
	for _, v := range variable(root, name) {
		use, found := v.Parent()
		if found && use.Kind() == ast.SelectKind && use.AsSelect().FieldName() == field {
			uses = append(uses, use)
		}
	}
	return uses
}

// readsValue is false for a use of a text that only tests whether it is empty.
func readsValue(use ast.NavigableExpr) bool {
	if use.AsSelect().IsTestOnly() {
		return false
	}
	outer, found := use.Parent()
	if !found {
		return true
	}

	call := outer.AsCall()
	isComparison := call.FunctionName() == operators.Equals || call.FunctionName() == operators.NotEquals
	isEmpty := func(e ast.Expr) bool { return e.AsLiteral() == types.String("") }
	return !isComparison || !slices.ContainsFunc(call.Args(), isEmpty)
}
