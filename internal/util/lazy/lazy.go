// SPDX-License-Identifier: Apache-2.0

// Package lazy keeps work out of program startup, which every kill and every ssh connection has to wait for.
package lazy

import (
	"os"
	"regexp"
	"strings"
	"sync"
)

// Regexp is regexp.MustCompile for a package's variable. It compiles the pattern at its first use. In a test it does so
// at once, so that a wrong pattern cannot hide.
func Regexp(pattern string) func() *regexp.Regexp {
	compile := sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(pattern) })

	if len(os.Args) > 0 && strings.HasSuffix(os.Args[0], ".test") {
		compile()
	}
	return compile
}
