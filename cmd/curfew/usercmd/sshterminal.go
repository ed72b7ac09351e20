// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"bytes"
	"io"
	"io/fs"
	"os"
	"runtime"
)

// This file brings the messages of a ProxyCommand to the user. With ControlPersist, ssh gives that command
// the null device for its errors, and moves the connection to a master in the background, which many shells can share.
//
// The package only writes to terminals. It reads none, and changes none of their settings.

// sshErrors returns the writer for the messages of a command that has a connection on its standard input. They go to stderr,
// unless ssh may have discarded it. Each write must have whole lines. The result is safe for concurrent use.
//
// Where the system does not show who shares the connection, messages go to the command's own terminal. That needs
// underSSH, because another program can have discarded them on purpose.
func sshErrors(stderr io.Writer, underSSH bool) io.Writer {
	file, isFile := stderr.(*os.File)
	if !isFile {
		return stderr
	}

	// Windows has no ControlPersist, and os.SameFile takes a pipe for the null device there.
	isDiscarded := runtime.GOOS != "windows" && isNull(file)
	switch {
	case isDiscarded && hasMode(os.Stdin, fs.ModeNamedPipe):
		return rawLines{terminals{parent: os.Getppid(), underSSH: underSSH}}
	case hasMode(file, fs.ModeCharDevice):
		return rawLines{file}
	}
	return stderr
}

func hasMode(f *os.File, mode fs.FileMode) bool {
	info, err := f.Stat()
	return err == nil && info.Mode()&mode != 0
}

// rawLines ends each line with CR LF, because ssh turns that translation off. Other terminals show no difference.
type rawLines struct{ terminal io.Writer }

func (r rawLines) Write(lines []byte) (int, error) {
	if _, err := r.terminal.Write(bytes.ReplaceAll(lines, []byte("\n"), []byte("\r\n"))); err != nil {
		return 0, err
	}
	return len(lines), nil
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

	shown := false
	for _, path := range paths {
		shown = show(path, lines) || shown
	}

	// After su, a process can open its terminal only by this name.
	if !shown && (len(paths) > 0 || !known && t.underSSH) {
		show("/dev/tty", lines)
	}
	return len(lines), nil
}
