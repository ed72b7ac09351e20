// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// child is a running proxy process.
type child struct {
	process *os.Process
	pair    *os.File        // the enforcer's end
	raw     syscall.RawConn // of pair
	fd      int             // of pair; it does not block
}

// newChild returns a child without a process. It owns fd, the enforcer's end of a pair.
func newChild(fd int) (c *child, err error) {
	if err := unix.SetNonblock(fd, true); err != nil {
		return nil, errors.Join(os.NewSyscallError("fcntl", err), unix.Close(fd))
	}
	c = &child{pair: os.NewFile(uintptr(fd), "pair"), fd: fd}
	if c.raw, err = c.pair.SyscallConn(); err != nil {
		return nil, errors.Join(err, c.pair.Close())
	}
	return c, nil
}

// wait waits for the exit of the process. It returns nil for status 0.
func (c *child) wait() error {
	state, err := c.process.Wait()
	if err == nil && !state.Success() {
		err = &exec.ExitError{ProcessState: state}
	}
	return err
}

// launch is what a proxy process starts with.
type launch struct {
	settings Settings
	records  *os.File
	// For an upgrade: the new program, and the socket that leads to the old process. Otherwise both are nil.
	program, link *os.File
	replacement   bool // see Inherited
}

// startChild starts the proxy process in the gated cgroup, as an unprivileged user. Its only capability is to bind low ports.
//
// The proxy process has no parent-death signal. If the enforcer is killed, the proxy process sees the end of the pair, and stops
// in order. The next enforcer kills processes that are left in the cgroup.
func (s *Supervisor) startChild(l launch) (*child, error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socketpair", err)
	}
	theirs := os.NewFile(uintptr(pair[1]), "pair")
	defer theirs.Close() // the child has its own
	c, err := newChild(pair[0])
	if err != nil {
		return nil, fmt.Errorf("start proxy: %w", err)
	}
	cmd, err := s.start(theirs, l)
	if err != nil {
		_ = c.pair.Close() // err is more important
		return nil, fmt.Errorf("start proxy: %w", err)
	}
	c.process = cmd.Process
	if err := setOOMScore(strconv.Itoa(c.process.Pid), 0); err != nil { // it has inherited the enforcer's
		s.log.Warn("proxy keeps the enforcer's oom score", "error", err)
	}
	return c, nil
}

// start starts the proxy process with its end of the pair.
func (s *Supervisor) start(pair *os.File, l launch) (*exec.Cmd, error) {
	settings, err := l.settings.file()
	if err != nil {
		return nil, err
	}
	defer settings.Close() // the child has its own
	cmd := s.command(pair, settings, l)
	if !s.cfg.Userspace {
		cgroup, err := os.Open(s.cgroup)
		if err != nil {
			return nil, fmt.Errorf("open cgroup: %w", err)
		}
		defer cgroup.Close()
		cmd.SysProcAttr.UseCgroupFD, cmd.SysProcAttr.CgroupFD = true, int(cgroup.Fd())
	}
	return cmd, startWithoutNewPrivileges(cmd)
}

func (s *Supervisor) command(pair, settings *os.File, l launch) *exec.Cmd {
	cmd := exec.Command("/proc/self/exe", s.cfg.Args...)
	cmd.Env = append(slices.Clone(l.settings.Env), "GOMAXPROCS="+strconv.Itoa(maxProcs()))
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.ExtraFiles = []*os.File{pair, settings, s.cfg.Control, l.records} // see Inherit
	if l.program != nil {
		cmd.Path = "/proc/self/fd/" + strconv.Itoa(programFD)
		cmd.ExtraFiles, cmd.Env = append(cmd.ExtraFiles, l.link, l.program), append(cmd.Env, linkEnv+"=1")
	}
	if l.replacement {
		cmd.Env = append(cmd.Env, replacementEnv+"=1")
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Setsid: true, // without the terminal: Ctrl-C is only for the enforcer, which drains the proxy
	}
	if !s.cfg.keepsUser() {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: s.cfg.UID, Gid: s.cfg.GID}
		cmd.SysProcAttr.AmbientCaps = []uintptr{unix.CAP_NET_BIND_SERVICE}
	}
	return cmd
}

// startWithoutNewPrivileges starts cmd with no_new_privs. The child inherits that from a thread that ends with its goroutine.
func startWithoutNewPrivileges(cmd *exec.Cmd) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked
		if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
			done <- os.NewSyscallError("PR_SET_NO_NEW_PRIVS", err)
			return
		}
		done <- cmd.Start()
	}()
	return <-done
}

// oomScore makes the kernel kill nearly every other process before the enforcer when memory runs out.
const oomScore = -900

func setOOMScore(pid string, score int) error {
	return os.WriteFile("/proc/"+pid+"/oom_score_adj", []byte(strconv.Itoa(score)), 0)
}
