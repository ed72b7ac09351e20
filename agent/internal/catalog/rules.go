// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"sync"

	"github.com/curfew-proxy/curfew/agent/authz"
)

// rules holds the policies of all members. Each is compiled at its first use: most nodes never list services.
type rules map[ruleKey]func() (*authz.Program, error)

type ruleKey struct {
	allow string
	web   bool
}

func keyOf(s *Service) ruleKey { return ruleKey{s.Allow, s.Host != ""} }

func (k ruleKey) compile() (*authz.Program, error) {
	if k.web {
		return authz.CompileWeb(k.allow)
	}
	return authz.Compile(k.allow)
}

func (r rules) add(s *Service, earlier rules) {
	key := keyOf(s)
	r[key] = earlier[key]
	if r[key] == nil {
		r[key] = sync.OnceValues(key.compile)
	}
}

// allow reports whether a service is listed for a session.
func (r rules) allow(s *Service, in authz.Input) bool {
	program, err := r[keyOf(s)]()
	if err != nil {
		return true // a rule of a later release, which only its node can evaluate
	}
	allowed, _ := program.Allow(in) // false after an error, as at its node
	return allowed
}
