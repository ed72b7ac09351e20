// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"crypto/rand"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/sys/windows"
)

// ssh for Windows runs Match exec with its own standard output. Under scp, sftp and ssh -J, that is an overlapped pipe,
// to which ssh later writes with WriteFileEx. The test makes these calls itself, because Wine has no ssh.
func TestMatchExecLeavesThePipeToSSH(t *testing.T) {
	in := installProd(t)

	// A sign-in repairs the file of an earlier release.
	in.file.content = strings.ReplaceAll(in.file.content, matchRedirect()+`"`, `"`)
	file, err := in.updateSSHFile(t.Context(), in.agent, in.services, in.file)
	if err != nil {
		t.Fatal(err)
	}

	forScripts := newSSHLogin(sshProgram(file.program()), in.agent, "prod", in.services...)
	commands := []string{forScripts.MatchExec, forScripts.AccountExec}
	for _, match := range regexp.MustCompile(`(?m)^Match .* exec "(.*)"$`).FindAllStringSubmatch(file.content, -1) {
		commands = append(commands, match[1])
	}
	if len(commands) != 4 {
		t.Fatalf("want two commands in the file:\n%s", file.content)
	}

	succeeded := 0
	for _, command := range commands {
		pipe := overlappedPipe(t)
		if runAsSSHDoes(t, strings.NewReplacer("%i", "1", "%r", "deploy").Replace(command), pipe) == 0 {
			succeeded++
		}
		if err := writeAsSSHDoes(pipe); err != nil {
			t.Errorf("after %s, ssh cannot write: %v", command, err)
		}
	}
	if succeeded != 2 {
		t.Errorf("%d commands have succeeded, want the two that need only the stored accounts", succeeded)
	}
}

// overlappedPipe returns the writing end of a pipe whose other end is open.
func overlappedPipe(t *testing.T) windows.Handle {
	t.Helper()
	name := windows.StringToUTF16Ptr(`\\.\pipe\curfew-test-` + rand.Text())

	const mode = windows.PIPE_ACCESS_OUTBOUND | windows.FILE_FLAG_OVERLAPPED
	writer, err := windows.CreateNamedPipe(name, mode, windows.PIPE_TYPE_BYTE, 1, 512, 512, 0, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { windows.Close(writer) })

	reader, err := windows.CreateFile(name, windows.GENERIC_READ, 0, nil, windows.OPEN_EXISTING, 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { windows.Close(reader) })
	return writer
}

// runAsSSHDoes runs a command as C's system does, and returns its exit code. os/exec would need an os.File, which takes
// the pipe for this process.
func runAsSSHDoes(t *testing.T, command string, output windows.Handle) int {
	t.Helper()
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer null.Close()

	pid, handle, err := syscall.StartProcess(os.Getenv("ComSpec"), nil, &syscall.ProcAttr{
		Env:   os.Environ(),
		Files: []uintptr{null.Fd(), uintptr(output), null.Fd()},
		Sys:   &syscall.SysProcAttr{CmdLine: "cmd.exe /c " + command},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer windows.Close(windows.Handle(handle))

	process, err := os.FindProcess(pid)
	if err != nil {
		t.Fatal(err)
	}
	state, err := process.Wait()
	if err != nil {
		t.Fatal(err)
	}
	return state.ExitCode()
}

// pendingWrite is global, because Windows keeps its address until a write is reported.
var pendingWrite struct {
	overlapped windows.Overlapped
	data       byte
}

func writeAsSSHDoes(pipe windows.Handle) error {
	onDone := windows.NewCallback(func(_, _, _ uintptr) uintptr { return 0 })

	ok, _, err := windows.NewLazySystemDLL("kernel32.dll").NewProc("WriteFileEx").Call(uintptr(pipe),
		uintptr(unsafe.Pointer(&pendingWrite.data)), 1, uintptr(unsafe.Pointer(&pendingWrite.overlapped)), onDone)
	if uint32(ok) == 0 {
		return err
	}
	return nil
}
