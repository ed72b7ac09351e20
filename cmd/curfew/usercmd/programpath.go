// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// programPath returns a full path of this program for files that outlive an upgrade. Package managers keep a link on
// PATH, and move its target, so it prefers that link. Next comes earlier, which such a file already has, if a program is
// still there. It may be empty.
func programPath(earlier string) (string, error) {
	running, err := os.Executable()
	if err != nil {
		return "", fmt.Errorf("find this program: %w", err)
	}

	if path := pathTo("curfew", running); path != "" {
		return path, nil
	}
	if _, err := exec.LookPath(earlier); err == nil && filepath.IsAbs(earlier) {
		return earlier, nil
	}
	if path := pathTo(os.Args[0], running); path != "" {
		return path, nil
	}
	return running, nil
}

// pathTo returns the full path of a command if that runs a file, and otherwise "". It does not resolve links.
func pathTo(command, file string) string {
	path, err := exec.LookPath(command)
	if err != nil {
		return ""
	}
	found, foundErr := os.Stat(path)
	wanted, wantedErr := os.Stat(file)
	if foundErr != nil || wantedErr != nil || !os.SameFile(found, wanted) {
		return ""
	}

	path, _ = filepath.Abs(path) // empty after an error
	return path
}
