// SPDX-License-Identifier: Apache-2.0

//go:build !windows

package usercmd

import (
	"strings"

	"github.com/curfew-proxy/curfew/internal/util/display"
)

// sshProgram returns a path as the first word of a ProxyCommand or of Match exec, or "" if that is impossible.
func sshProgram(path string) string {
	if display.Clean(path) != path {
		return ""
	}
	return quoteForMatch(strings.ReplaceAll(path, "%", "%%"))
}
