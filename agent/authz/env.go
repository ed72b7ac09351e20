// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"errors"
	"fmt"
	"reflect"
	"sync"
	"time"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/ext"
	"cel.dev/cel-go/parser"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Limits on expressions. The unit of costs is about one elementary step of CEL. To find a group among a thousand costs a few thousand.
const (
	maxExpression   = 16 << 10 // characters
	maxNesting      = 100
	maxRegexProgram = 1000 // instructions
	costOfPolicy    = 100_000
	costOfSelector  = 1_000_000
)

// The types of variables in expressions. The json tags are the names of their fields. The variable identity is a session.Identity.
type (
	// Service is the service that a connection is for.
	Service struct {
		Name string `json:"name"`
	}
	// Node is the node that serves a connection.
	Node struct {
		Name string `json:"name"`
	}
	// Connector is the connector that reaches the upstream. It is empty for other services.
	Connector struct {
		Name   string            `json:"name"`
		Labels map[string]string `json:"labels"`
	}
	// Session is the session that a connection belongs to.
	Session struct {
		ID       string    `json:"id"`
		Method   string    `json:"method"`
		Created  time.Time `json:"created"`
		Deadline time.Time `json:"deadline"`
	}
	// Connection is a live connection of a session, for selectors.
	Connection struct {
		Service           string    `json:"service"`
		Source            string    `json:"source"`
		Opened            time.Time `json:"opened"`
		BytesFromClient   int64     `json:"bytes_from_client"`
		BytesFromUpstream int64     `json:"bytes_from_upstream"`
	}
)

func sessionVars(s *session.Session) Session {
	return Session{ID: s.ID.String(), Method: s.Method, Created: s.Created, Deadline: s.Deadline}
}

// The environments have the variables of each kind of expression.
var (
	policyEnv = sync.OnceValues(func() (*cel.Env, error) {
		return newEnv(
			cel.Variable("service", cel.ObjectType("authz.Service")),
			cel.Variable("node", cel.ObjectType("authz.Node")),
			cel.Variable("connector", cel.ObjectType("authz.Connector")),
			cel.Variable("source", cel.StringType),
			cel.Variable(varGrants, cel.ListType(cel.StringType)),
		)
	})
	// webEnv has two variables with a dot, not one object. So has() cannot hide that one of them is in doubt.
	webEnv = sync.OnceValues(func() (*cel.Env, error) {
		env, err := policyEnv()
		if err != nil {
			return nil, err
		}
		return env.Extend(cel.Variable(varMethod, cel.StringType), cel.Variable(varPath, cel.StringType))
	})
	selectorEnv = sync.OnceValues(func() (*cel.Env, error) {
		return newEnv(
			cel.Variable("connections", cel.ListType(cel.ObjectType("authz.Connection"))),
		)
	})
	claimsEnv = sync.OnceValues(func() (*cel.Env, error) {
		return bareEnv(cel.Variable("claims", cel.MapType(cel.StringType, cel.DynType)))
	})
)

// newEnv returns an environment for expressions about sessions.
func newEnv(opts ...cel.EnvOption) (*cel.Env, error) {
	return bareEnv(append([]cel.EnvOption{
		ext.NativeTypes(ext.ParseStructTag("json"),
			reflect.TypeFor[session.Identity](), reflect.TypeFor[Service](), reflect.TypeFor[Node](),
			reflect.TypeFor[Session](), reflect.TypeFor[Connection](), reflect.TypeFor[Connector]()),
		cel.Variable("identity", cel.ObjectType("session.Identity")),
		cel.Variable("session", cel.ObjectType("authz.Session")),
		cel.Variable("now", cel.TimestampType),
	}, opts...)...)
}

// bareEnv returns an environment with the language.
func bareEnv(opts ...cel.EnvOption) (*cel.Env, error) {
	env, err := cel.NewEnv(append([]cel.EnvOption{
		ext.Network(), ext.Sets(), ext.Strings(),
		cel.DefaultUTCTimeZone(true),
		cel.ASTValidators(cel.ValidateDurationLiterals(), cel.ValidateTimestampLiterals()),
	}, opts...)...)
	if err != nil {
		return nil, fmt.Errorf("build policy environment: %w", err)
	}
	return env, nil
}

// compile compiles an expression within a budget, and also returns its checked tree. For errors, see Compile.
func compile(env func() (*cel.Env, error), expr string, cost uint64) (cel.Program, *cel.Ast, error) {
	return compileAs(env, expr, cost, false)
}

// compileAs is compile for an expression that need not be a bool, if anyType is set.
func compileAs(env func() (*cel.Env, error), expr string, cost uint64, anyType bool) (cel.Program, *cel.Ast, error) {
	e, err := env()
	if err != nil {
		return nil, nil, err
	}
	ast, err := parse(e, expr)
	if err != nil {
		return nil, nil, err
	}
	b := newBudget(e, ast.NativeRep())
	b.spendOnTypes(ast.NativeRep().Expr())
	if b.err != nil {
		return nil, nil, b.err
	}
	ast, issues := e.Check(ast)
	if issues.Err() != nil {
		return nil, nil, fromIssues(issues)
	}
	if t := ast.OutputType(); !anyType && !t.IsExactType(cel.BoolType) {
		message := fmt.Sprintf("the expression has type %s; expected a bool, where true allows access", t)
		return nil, nil, Errors{{Line: 1, Column: 1, Message: message}}
	}
	prg, err := e.Program(ast, cel.CostLimit(cost), cel.EvalOptions(cel.OptOptimize), b.spendOnRegexes(),
		cel.CustomDecoratorV2(loadZoneOnce))
	if err != nil && !errors.As(err, new(Errors)) {
		err = Errors{{Line: 1, Column: 1, Message: err.Error()}}
	}
	return prg, ast, err
}

// parse is e.Parse with CEL's Pratt parser, which takes linear time. The default one needs seconds for [-1, -1, ...].
func parse(e *cel.Env, expr string, more ...parser.Option) (*cel.Ast, error) {
	p, err := parser.NewParser(append(more, parser.EnablePrattParser(true), parser.Macros(e.Macros()...),
		parser.EnableIdentEscapeSyntax(true),
		parser.ExpressionSizeCodePointLimit(maxExpression), parser.MaxRecursionDepth(maxNesting))...)
	if err != nil {
		return nil, fmt.Errorf("build parser: %w", err)
	}
	tree, mistakes := p.Parse(common.NewTextSource(expr))
	if len(mistakes.GetErrors()) > 0 {
		return nil, fromIssues(cel.NewIssues(mistakes))
	}
	// cel.Ast has no constructor for a tree. The short text also keeps CEL from drawing an arrow under each mistake,
	// which takes time quadratic in its column. Positions come from the tree.
	ast, _ := e.Parse("true")
	*ast.NativeRep() = *tree
	return ast, nil
}

// variables returns the value of a variable, or nil if there is none. CEL calls it only for the variables that an expression uses, which is
// faster than a map of all.
type variables func(name string) any

// ResolveName implements cel.Activation.
func (v variables) ResolveName(name string) (any, bool) {
	value := v(name)
	return value, value != nil
}

// Parent implements cel.Activation.
func (v variables) Parent() cel.Activation { return nil }

// eval runs an expression, which must return a bool.
func eval(prg cel.Program, vars variables) (bool, error) {
	out, _, err := prg.Eval(vars)
	if err != nil {
		return false, fmt.Errorf("evaluate: %w", err)
	}
	if types.IsUnknown(out) {
		return false, errUndecided
	}
	yes, ok := out.Value().(bool)
	if !ok {
		return false, fmt.Errorf("evaluate: the expression has type %T, not bool", out.Value())
	}
	return yes, nil
}
