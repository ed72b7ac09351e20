// SPDX-License-Identifier: Apache-2.0

// Package sshterminal brings the messages of a ProxyCommand to the user. With ControlPersist, ssh gives that command
// the null device for its errors, and moves the connection to a master in the background, which many shells can share.
//
// The package only writes to terminals. It reads none, and changes none of their settings.
package sshterminal

import (
	"bytes"
	"io"
	"io/fs"
	"os"
	"runtime"
)

// Errors returns the writer for the messages of a command that has a connection on its standard input. That is stderr,
// unless ssh may have discarded it. Each write must have whole lines. The result is safe for concurrent use.
//
// Where the system does not show who shares the connection, messages go to the command's own terminal. That needs
// underSSH, because another program can have discarded them on purpose.
func Errors(stderr io.Writer, underSSH bool) io.Writer {
	if runtime.GOOS == "windows" { // it has no ControlPersist, and os.SameFile takes a pipe for the null device
		return stderr
	}

	file, isFile := stderr.(*os.File)
	input, err := os.Stdin.Stat()
	if !isFile || !isNull(file) || err != nil || input.Mode()&fs.ModeNamedPipe == 0 {
		return stderr
	}
	return terminals{parent: os.Getppid(), underSSH: underSSH}
}

func isNull(f *os.File) bool {
	info, err := f.Stat()
	null, nullErr := os.Stat(os.DevNull)
	return err == nil && nullErr == nil && os.SameFile(info, null)
}

// terminals writes to the terminals that use the connection at that moment.
type terminals struct {
	parent   int // the process that has started this one
	underSSH bool
}

// Write never fails, like that of the null device.
func (t terminals) Write(lines []byte) (int, error) {
	paths, known := ofMaster(t.parent)
	raw := bytes.ReplaceAll(lines, []byte("\n"), []byte("\r\n")) // ssh turns that translation off

	shown := false
	for _, path := range paths {
		shown = show(path, raw) || shown
	}

	// After su, a process can open its terminal only by this name.
	if !shown && (len(paths) > 0 || !known && t.underSSH) {
		show("/dev/tty", raw)
	}
	return len(lines), nil
}
