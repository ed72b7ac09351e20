// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"path/filepath"

	"golang.org/x/sys/windows"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// plainPath matches the paths that need no quotes in cmd.exe, and none in the shell of Git for Windows.
var plainPath = lazy.Regexp(`^[\pL\pN_:/.~+@-]+$`)

// sshProgram returns a path as the first word of a ProxyCommand or of Match exec, or "" if that is impossible. Match
// exec can have no quotes that cmd.exe knows, so a directory with spaces gets its short name, such as PROGRA~1.
func sshProgram(path string) string {
	for _, candidate := range []string{path, shortPath(path)} {
		if word := filepath.ToSlash(candidate); plainPath().MatchString(word) {
			return word
		}
	}
	return ""
}

// shortPath returns "" after an error. A volume without short names returns the long ones.
func shortPath(path string) string {
	long, err := windows.UTF16PtrFromString(path)
	if err != nil {
		return ""
	}
	short := make([]uint16, windows.MAX_LONG_PATH)
	if _, err := windows.GetShortPathName(long, &short[0], uint32(len(short))); err != nil {
		return ""
	}
	return windows.UTF16ToString(short)
}
