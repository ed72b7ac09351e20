// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sort"
	"strconv"
	"strings"
	"testing"
	"time"

	"cel.dev/cel-go/common/debug"
	"cel.dev/cel-go/common/types"

	"github.com/curfew-proxy/curfew/internal/session"
)

// series joins n copies of a text. In each, # becomes its number and § the next one.
func series(n int, text, separator string) string {
	items := make([]string, n)
	for i := range items {
		items[i] = strings.ReplaceAll(strings.ReplaceAll(text, "#", strconv.Itoa(i)), "§", strconv.Itoa(i+1))
	}
	return strings.Join(items, separator)
}

func nested(n int, before, inner, after string) string {
	return series(n, before, "") + inner + strings.Repeat(after, n)
}

// family returns an expression that grows with n.
type family func(n int) string

func repeated(before, text, separator, after string) family {
	return func(n int) string { return before + series(n, text, separator) + after }
}

func anyOf(text string) family { return repeated("", text, "||", "") }

// inferred has variables of an unknown type, and gives each twice the type of the next.
func inferred(list string) family {
	return func(n int) string { return nested(n+1, list+".all(v#,", series(n, "v#=={v§:v§}", "&&"), ")") }
}

var costly = map[string]family{
	"doubling type":       repeated("[1]", ".map(x,{x:x})", "", "==[]"),
	"inferred from list":  inferred("[]"),
	"inferred from map":   inferred("{}"),
	"inferred from index": inferred(`[dyn(1)[""]]`),
	"inferred by macro":   inferred(`[1].map(x,[][0])`),
	"large variable":      repeated("[1]"+series(5, ".map(x,{x:x})", "")+".all(x,", "x==x", "&&", ")"),
	"deep lists":          anyOf(nested(90, "[", "1", "]") + "==1"),
	"nested lists":        anyOf(nested(14, "[", "1", "]") + "==[]"),
	"nested maps":         anyOf(nested(30, "{1:", "1", "}") + "=={}"),
	"nested types":        anyOf(nested(40, "type(", "1", ")") + "==int"),
	"empty lists":         repeated("["+nested(20, "[", "1", "]")+",", "[]", ",", "]==[]"),
	"unknown items":       repeated("[dyn(1)].all(d,[", `d[""]`, ",", "]==[])"),
	"sums":                anyOf(series(50, "1", "+") + "<1"),
	"comparisons":         anyOf("1<1"),
	"negative numbers":    repeated("1 in [", "-1", ",", "]"),
	"signs":               repeated("", "-", "", "1<1"),
	"parentheses":         anyOf(nested(90, "(", "true", ")")),
	"fields":              anyOf(series(90, "a", ".")),
	"long sum":            repeated("", "1", "+", "<1"),
	"long field":          repeated("identity.", "a", ".", ""),
	"long index":          repeated("dyn(1)", "[0]", "", ""),
	"long condition":      repeated("", "true?true:", "", "true"),
	"unknown functions":   repeated("[", "abcdef()", ",", "]"),
	"dotted use":          repeated("[1]", ".map(x,{.x:.x})", "", "==[]"),
	"dotted variable":     repeated("[1]", ".map(.x,{x:x})", "", "==[]"),
	"declared fields":     anyOf("now." + series(90, "a", ".")),
	"long prefix":         repeated("now.", "a", "", series(95, ".a", "")),
	"long target":         repeated("", "a", "", series(95, ".a", "")+"()"),
	"nested macros":       anyOf(nested(40, "[1].all(v#,", "true", ")")),
	"old operator":        repeated("[", "_in_()", ",", "]"),
	"long name":           repeated("", "a", ".", "{}"),
	"macros":              anyOf("[1].map(x,x)==[]"),
	"durations":           anyOf(`duration("1s")==null`),
	"wrong durations":     anyOf(`duration("")==null`),
	"unknown names":       repeated("[", "a", ",", "]"),
	"late mistakes":       repeated("", " ", "", series(100, "a", "||")),
	"wrong characters":    repeated("", "$", "", ""),
	"wrong syntax":        repeated("[", "a b", ",", "]"),
	"regex counts":        repeated(`"".matches("`, "a{999}", "", `")`),
	"folded constant":     repeated(`matches("",string("`, "a{999}", "", `"))`),
	"many regexes":        anyOf(`"".matches(".{0,490}")`),
	"long literals":       anyOf(`"".matches("(?:abcdefghijklmnopqrstuvwxyz){38}")`),
	"regex classes":       repeated(`"".matches(r"(?i)[`, `\p{Ll}\PC`, "", `]")`),
	"regex ranges":        repeated(`"".matches("(?i)[`, "B-\U0001e942", "", `]")`),
	"regex prefixes":      func(n int) string { return `"".matches("` + nested(n, "(?:a#|", "b", ")") + `")` },
	"one-pass regex":      anyOf(`"".matches(r"^` + series(490, `\x{1#}?`, "") + `$")`),
}

// longest returns the largest n within maxExpression.
func (f family) longest() int {
	tooLong := func(n int) bool { return len([]rune(f(n+1))) > maxExpression }
	limit := 1
	for !tooLong(limit) {
		limit *= 2
	}
	return sort.Search(limit, tooLong)
}

// worst returns the longest expression of a family, and those on both sides of the first refusal.
func (f family) worst() map[string]string {
	longest := f.longest()
	accepted := sort.Search(longest, func(n int) bool {
		_, err := Compile(f(n + 1))
		return err != nil
	})
	cases := map[string]string{}
	cases["last within budget"] = f(sort.Search(longest, func(n int) bool {
		_, err := Compile(f(n + 1))
		return strings.Contains(fmt.Sprint(err), "steps to compile")
	}))
	if accepted > 0 {
		cases["accepted"] = f(accepted)
	}
	if accepted < longest {
		cases["first refused"], cases["longest refused"] = f(accepted+1), f(longest)
	}
	return cases
}

func TestCompileAllocatesUnder100MB(t *testing.T) {
	for name, f := range costly {
		longest := f.longest()
		for _, n := range []int{min(16, longest), longest} {
			expr := f(n)
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			_, _ = Compile(expr) // a refusal is as good
			runtime.ReadMemStats(&after)
			if mb := (after.TotalAlloc - before.TotalAlloc) / 1e6; mb >= 100 {
				t.Errorf("%s, %d times: %d MB", name, n, mb)
			}
		}
	}
}

func TestBudgetRefusesWithAdvice(t *testing.T) {
	for _, name := range []string{"doubling type", "nested maps", "regex counts", "folded constant", "regex ranges"} {
		_, err := Compile(costly[name](50))
		if text := fmt.Sprint(err); !strings.Contains(text, "steps to compile") || !strings.Contains(text, "; use ") {
			t.Errorf("%s: %v", name, err)
		}
	}
	hidden := `[{"path":1}]` + series(12, `.map(request,{"path":{request.path:request.path}})`, "") + "==[]"
	if _, err := CompileWeb(hidden); !strings.Contains(fmt.Sprint(err), "steps to compile") {
		t.Errorf("a variable that hides request.path: %v", err)
	}
}

func TestBudgetCoversRealExpressions(t *testing.T) {
	user := &session.Session{}
	user.Identity = session.Identity{Subject: "u7", Groups: []string{"g7"}}
	for _, expr := range []string{
		"identity.subject in [" + series(2000, `"u#"`, ",") + "]",
		series(500, `identity.subject == "u#"`, " || "),
		series(300, `identity.groups.exists(g, g in ["g#", "ops"])`, " || "),
		series(100, `identity.subject.matches("^u#[a-z]{0,63}$")`, " || "),
		`{"x": [], ` + series(500, `"u#": ["g#", "ops"]`, ",") + "}[identity.subject].exists(g, g in identity.groups)",
		"[" + series(300, `{"user": "u#", "groups": ["g#"]}`, ",") +
			"].exists(r, r.user == identity.subject && sets.intersects(r.groups, identity.groups))",
		`"g7" in {` + series(30, `"x#": []`, ",") + "," + series(500, `"u#": ["g#"]`, ",") + "}[identity.subject]",
		"[" + series(150, `{"a": ["g#"], "b": ["x"]}`, ",") + "].exists(r, " + series(30, `"g#" in r.a`, " || ") + ")",
		series(30, `"Отдел-Я7".matches("(?i)^отдел-[а-я]#|отдел-кадров$")`, " || "),
		`(true ? connections : []).exists(c, c.service == "db" && c.bytes_from_client == 0)`,
		`"Я".matches("(?i)^[а-я]$") && "b".matches("^a|b") && !"ba".matches("^a") && "".matches("")`,
	} {
		s, err := CompileSelector(expr)
		if err != nil {
			t.Errorf("%.60s: %v", expr, err)
		} else if ok, err := s.Match(user, []*session.Connection{{Service: "db"}}, time.Now()); !ok {
			t.Errorf("%.60s: no match: %v", expr, err)
		}
	}
}

func TestParseAgreesWithTheDefaultParser(t *testing.T) {
	env, err := policyEnv()
	if err != nil {
		t.Fatal(err)
	}
	forms := strings.Fields(`@||@ @&&@ !@ -@ (@) @?@:@ @==@ @<@ @+@ @-@ @*@ @%@ (@)in(@) [@,@] {@:@,} @[@] @.b @.f(@)
		has(@.b) @.all(x,@) @.map(x,@,@) a .a 1 0x1Fu 1.5e3 null 'a\n\u00e9' r"\d" b"\xff" """a"b""" ` + "a.`b-c`")
	random := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		expr := "@"
		for range 8 {
			expr = strings.Replace(expr, "@", forms[random.IntN(len(forms))], 1)
		}
		expr = strings.ReplaceAll(expr, "@", "a")
		want, issues := env.Parse(expr)
		if issues.Err() != nil {
			continue
		}
		got, err := parse(env, expr)
		if err != nil || debug.ToDebugString(got.NativeRep().Expr()) != debug.ToDebugString(want.NativeRep().Expr()) {
			t.Errorf("%s is parsed differently: %v", expr, err)
		}
	}
}

// A new version of CEL, or a new extension, can bring other ways to build types.
func TestBudgetKnowsAllWaysToBuildTypes(t *testing.T) {
	env, err := policyEnv()
	if err != nil {
		t.Fatal(err)
	}
	for name, function := range env.Functions() {
		for _, overload := range function.OverloadDecls() {
			if hasParameter(overload.ResultType()) && !generic[name] {
				t.Errorf("%s is missing in generic", name)
			}
		}
	}
	if _, err := Compile("[1].all(x, __result__)"); err == nil {
		t.Error("expressions can name the accumulator of a macro")
	}
}

func hasParameter(t *types.Type) bool {
	return t.Kind() == types.TypeParamKind || slices.ContainsFunc(t.Parameters(), hasParameter)
}

func BenchmarkCompileWorst(b *testing.B) {
	for name, f := range costly {
		b.Run(name, func(b *testing.B) {
			for outcome, expr := range f.worst() {
				b.Run(outcome, func(b *testing.B) {
					b.ReportAllocs()
					for b.Loop() {
						_, _ = Compile(expr)
					}
				})
			}
		})
	}
}
