// SPDX-License-Identifier: Apache-2.0

package authz

import "cel.dev/cel-go/cel"

// Claims is a compiled expression about the claims of a token. It is safe for concurrent use.
type Claims struct{ prg cel.Program }

// CompileClaims compiles an expression about the claims of a token. For errors, see Compile.
func CompileClaims(expr string) (*Claims, error) {
	prg, _, err := compile(claimsEnv, expr, costOfPolicy)
	if err != nil {
		return nil, err
	}
	return &Claims{prg}, nil
}

// Allow evaluates the expression. The values of claims are those of jose.Claims.Values. With an error, for example because a claim is
// missing, Allow returns false.
func (c *Claims) Allow(claims map[string]any) (bool, error) {
	return eval(c.prg, func(name string) any {
		if name == "claims" {
			return claims
		}
		return nil
	})
}
