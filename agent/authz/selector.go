// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"math"
	"time"

	"cel.dev/cel-go/cel"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Selector is a compiled expression that selects sessions, for kill --where. It is safe for concurrent use.
type Selector struct{ prg cel.Program }

// CompileSelector compiles an expression about a session and its live connections. For errors, see Compile.
func CompileSelector(expr string) (*Selector, error) {
	prg, _, err := compile(selectorEnv, expr, costOfSelector)
	if err != nil {
		return nil, err
	}
	return &Selector{prg}, nil
}

// Match reports whether the expression selects a session with these live connections. After an error, this is unknown: the caller must not
// assume a no.
func (s *Selector) Match(sess *session.Session, conns []*session.Connection, now time.Time) (bool, error) {
	return eval(s.prg, func(name string) any {
		switch name {
		case "identity":
			return sess.Identity
		case "session":
			return sessionVars(sess)
		case "connections":
			return connectionVars(conns)
		case "now":
			return now
		}
		return nil
	})
}

func connectionVars(conns []*session.Connection) []Connection {
	out := make([]Connection, len(conns))
	for i, c := range conns {
		out[i] = Connection{
			Service:           c.Service,
			Source:            addressText(c.Source.Addr()),
			Opened:            c.Opened,
			BytesFromClient:   clamp(c.Activity.BytesFromClient.Load()),
			BytesFromUpstream: clamp(c.Activity.BytesFromUpstream.Load()),
		}
	}
	return out
}

func clamp(n uint64) int64 { return int64(min(n, math.MaxInt64)) }
