// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"fmt"
	"slices"
	"time"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/interpreter"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// calendarFields has the functions of CEL that take a time zone. Some count from zero, unlike Go.
var calendarFields = map[string]func(time.Time) int{
	overloads.TimeGetFullYear:     time.Time.Year,
	overloads.TimeGetMonth:        func(t time.Time) int { return int(t.Month()) - 1 },
	overloads.TimeGetDayOfYear:    func(t time.Time) int { return t.YearDay() - 1 },
	overloads.TimeGetDayOfMonth:   func(t time.Time) int { return t.Day() - 1 },
	overloads.TimeGetDate:         time.Time.Day,
	overloads.TimeGetDayOfWeek:    func(t time.Time) int { return int(t.Weekday()) },
	overloads.TimeGetHours:        time.Time.Hour,
	overloads.TimeGetMinutes:      time.Time.Minute,
	overloads.TimeGetSeconds:      time.Time.Second,
	overloads.TimeGetMilliseconds: func(t time.Time) int { return t.Nanosecond() / int(time.Millisecond) },
}

// loadZoneOnce is a decorator for CEL's planner. CEL would search and parse the zone's file in each call such as
// now.getHours("Europe/Berlin"), which costs many times as much as the rest of a rule.
func loadZoneOnce(step interpreter.InterpretableV2) (interpreter.InterpretableV2, error) {
	call, ok := step.(interpreter.InterpretableCall)
	if !ok || calendarFields[call.Function()] == nil || len(call.Args()) != 2 {
		return step, nil
	}
	constant, ok := call.Args()[1].(interpreter.InterpretableConst)
	if !ok {
		return step, nil
	}
	zone, err := time.LoadLocation(fmt.Sprint(constant.Value()))
	if err != nil {
		return step, nil // an offset, or an error of each evaluation
	}

	field := calendarFields[call.Function()]
	read := func(args ...ref.Val) ref.Val {
		at, ok := args[0].(types.Timestamp)
		if !ok {
			return types.NoSuchOverloadErr()
		}
		return types.Int(field(at.In(zone)))
	}
	return interpreter.NewCall(call.ID(), call.Function(), call.OverloadID(), call.Args(), read), nil
}

// zoneOffset matches the offsets that CEL takes in place of a zone's name.
var zoneOffset = lazy.Regexp(`^[+-]?([01]?\d|2[0-3]):[0-5]?\d$`)

// UnknownTimeZones returns the time zones in an expression that do not exist. Such an expression compiles, but fails
// whenever it needs the zone.
func UnknownTimeZones(expr string) (names []string) {
	env, err := policyEnv()
	if err != nil {
		return nil
	}
	tree, err := parse(env, expr)
	if err != nil {
		return nil // Compile reports it
	}

	visit(tree, func(e ast.Expr) {
		call := e.AsCall()
		if calendarFields[call.FunctionName()] == nil || len(call.Args()) != 1 {
			return
		}
		name, constant := call.Args()[0].AsLiteral().(types.String)
		if !constant || zoneOffset().MatchString(string(name)) {
			return
		}
		if _, err := time.LoadLocation(string(name)); err != nil {
			names = append(names, string(name))
		}
	})
	slices.Sort(names)
	return slices.Compact(names)
}

// visit calls f with each node of an expression.
func visit(tree *cel.Ast, f func(ast.Expr)) {
	ast.PreOrderVisit(tree.NativeRep().Expr(), ast.NewExprVisitor(f))
}
