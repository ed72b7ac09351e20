// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"regexp/syntax"
	"strings"
	"unicode"
	"unicode/utf8"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/interpreter"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// The costs of the two parts of a regular expression that are slow to parse.
const (
	stepsOfUnicodeClass = 800 // such as \pL
	foldedPerStep       = 12  // characters in a range such as (?i)[а-я]: the parser visits each
)

// lastFolded is about the last character that has another case.
const lastFolded = 0x1f000

var ignoresCase = lazy.Regexp(`\(\?[msU]*i`)

// widthOfRanges returns at least the number of characters in the ranges of a pattern that go beyond ASCII.
func widthOfRanges(text string) (width int) {
	parts := strings.Split(text, "-")
	for i, after := range parts[1:] {
		first, _ := utf8.DecodeLastRuneInString("-" + parts[i]) // an escape ends with ASCII, and so counts as low
		last, _ := utf8.DecodeRuneInString(after + "-")
		if strings.HasPrefix(after, `\x{`) {
			last = lastFolded
		}
		if last > unicode.MaxASCII {
			width += int(max(min(last, lastFolded)-first, 0))
		}
	}
	return width
}

// spendOnRegexes makes CEL's planner pay for each pattern that it compiles. A validator would miss those that the
// planner folds to constants, such as string("a+").
func (b *budget) spendOnRegexes() cel.ProgramOption {
	return cel.OptimizeRegex(
		&interpreter.RegexOptimization{OverloadID: overloads.Matches, RegexIndex: 1, Factory: b.compileRegex},
		&interpreter.RegexOptimization{OverloadID: overloads.MatchesString, RegexIndex: 1, Factory: b.compileRegex})
}

func (b *budget) compileRegex(call interpreter.InterpretableCall, text string) (interpreter.InterpretableCall, error) {
	const advice = "the regular expressions are too large; use fewer repetition counts such as {100}, " +
		"and fewer Unicode classes"
	node := call.Args()[1].ID()
	steps := stepsOfUnicodeClass * strings.Count(strings.ToLower(text), `\p`)
	if ignoresCase().MatchString(text) {
		steps += widthOfRanges(text) / foldedPerStep
	}
	if !b.spend(node, int64(steps), advice) {
		return nil, b.err
	}
	parsed, err := syntax.Parse(text, syntax.Perl)
	if err != nil {
		return nil, b.errorAt(node, "invalid matches argument: %v", err)
	}
	if !b.spend(node, stepsOfRegex(parsed), advice) {
		return nil, b.err
	}
	if size, _ := types.RegexProgramSize(text); size > maxRegexProgram { // the text is valid
		return nil, b.errorAt(node, "regex program size %d exceeds limit of %d; split it with ||", size, maxRegexProgram)
	}
	// The empty group matches the same texts. It keeps Go from building a one-pass matcher, which takes cubic time.
	return interpreter.MatchesRegexOptimization.Factory(call, "()"+text)
}

// stepsOfRegex estimates the size of a regular expression with its counts written out.
func stepsOfRegex(re *syntax.Regexp) int64 {
	steps := int64(2)
	if re.Op == syntax.OpLiteral {
		steps += int64(len(re.Rune))
	}
	for _, sub := range re.Sub {
		steps += stepsOfRegex(sub)
	}
	if re.Op == syntax.OpRepeat {
		steps *= int64(max(re.Min, re.Max, 1))
	}
	return min(steps, maxSteps)
}
