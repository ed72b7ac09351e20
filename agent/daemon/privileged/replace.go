// SPDX-License-Identifier: Apache-2.0

//go:build linux

package privileged

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/agent/daemon/enforcer"
	"github.com/curfew-proxy/curfew/agent/host/rundir"
)

// At the end of an upgrade the privileged process executes the new program. Its ID, its children and its locks stay. If
// the new program fails, panics or hangs before it serves, it executes the old one again.

const (
	resumeEnv = "CURFEW_RESUME" // the descriptor of a file with an inheritance in JSON
	failedEnv = "CURFEW_RESUME_FAILED"
	faultEnv  = "CURFEW_RESUME_FAULT" // makes the new program "panic" or "hang", for tests
	// resumeTimeout is how long the new program may take. Meanwhile gates are shut, but no socket is destroyed.
	resumeTimeout = 20 * time.Second
)

var errHalfDone = errors.New("the proxy process is new, but the privileged process is still the old one")

// inheritance is what the privileged process leaves to its next program. Numbers are descriptors.
type inheritance struct {
	Fixed    fixed
	Limits   ownLimits
	Warnings []string
	Result   enforcer.UpgradeResult
	Enforcer enforcer.State
	Name     string // of the process, as ps shows it

	Program, Previous            int // the new and the old one; a script needs its own file
	Listener, SocketLock, Claim  int
	RecordsServer, RecordsClient int
}

func (in *inheritance) descriptors() []int {
	return append(in.Enforcer.Descriptors(), in.Program, in.Previous, in.Listener, in.SocketLock, in.Claim,
		in.RecordsServer, in.RecordsClient)
}

// Resuming is agent.Resuming.
func Resuming() bool { return os.Getenv(resumeEnv) != "" }

// replace executes the new program. It returns only if not even the old one can be executed.
func (e *process) replace(r *enforcer.Replacement) error {
	e.loader.keys.Close()
	e.loader.tracking.close()
	if err := e.trail.Pause(); err != nil {
		e.options.Log.Error("audit log", "error", err)
	}
	e.trail = nil
	e.options.Log.Info("executing the new program", "path", e.Program)
	e.options.flushLog()
	r.CollectSignals()
	previous, err := os.Open("/proc/self/exe")
	if err != nil {
		return err
	}
	defer previous.Close()
	defer runtime.KeepAlive(r)                // its files stay open
	name, _ := os.ReadFile("/proc/self/comm") // only for people
	in := inheritance{Fixed: e.fixed, Limits: e.checked.Limits, Warnings: e.checked.Warnings, Result: r.Result,
		Enforcer: r.State, Name: strings.TrimSpace(string(name)),
		Program: int(r.Program.Fd()), Previous: int(previous.Fd()),
		Listener: int(e.socket.Listener.Fd()), SocketLock: int(e.socket.Lock().Fd()), Claim: int(e.claim.Fd()),
		RecordsServer: int(e.records.server.Fd()), RecordsClient: int(e.records.client.Fd())}
	state, err := in.leave()
	if err != nil {
		return err
	}
	defer state.Close()
	err = execute(in.Program, resumeEnv+"="+strconv.Itoa(int(state.Fd())))
	err = execute(in.Previous, resumeEnv+"="+strconv.Itoa(int(state.Fd())), failedEnv+"="+err.Error())
	return err
}

// leave writes the inheritance to a file in memory. That and all descriptors stay open in the next program.
func (in *inheritance) leave() (*os.File, error) {
	fd, err := unix.MemfdCreate("curfew-inheritance", 0)
	if err != nil {
		return nil, os.NewSyscallError("memfd_create", err)
	}
	state := os.NewFile(uintptr(fd), "inheritance")
	err = json.NewEncoder(state).Encode(in)
	for _, fd := range in.descriptors() {
		_, keepErr := unix.FcntlInt(uintptr(fd), unix.F_SETFD, 0)
		err = errors.Join(err, keepErr)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("pass the state to the new program: %w", err), state.Close())
	}
	return state, nil
}

func (o Options) flushLog() {
	if log, ok := o.Log.Handler().(interface{ Flush() }); ok {
		log.Flush()
	}
}

// execute executes the program in an open file, with the arguments of this one. It returns only with an error.
func execute(program int, env ...string) error {
	own := slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, resumeEnv) })
	err := syscall.Exec("/proc/self/fd/"+strconv.Itoa(program), os.Args, append(own, env...))
	return os.NewSyscallError("execve", err)
}

// resume goes on with what the last program of this process has left.
func resume(o Options, signals chan os.Signal) (e *process, err error) {
	failure := os.Getenv(failedEnv)
	in, state, err := readInheritance()
	if err != nil {
		return nil, err
	}
	defer enforcer.FeedWatchdog(o.Log)()
	var decided sync.Mutex // whoever gets it first decides which program runs
	goBack := func(why any) {
		decided.Lock() // never unlocked
		if failure == "" {
			back := *in // open may still read it
			back.Enforcer.CollectSignals(signals)
			select {
			case <-o.Interrupted:
				back.Enforcer.Stop = true
			default:
			}
			why = back.executePrevious(state, why)
		}
		o.Log.Error("no program can continue: closing all connections", "error", why)
		o.flushLog()
		os.Exit(1)
	}
	defer time.AfterFunc(resumeTimeout, func() { goBack(fmt.Sprint("it hung for ", resumeTimeout)) }).Stop()
	defer func() {
		if why := recover(); why != nil {
			goBack(fmt.Sprint("panic: ", why))
		}
	}()
	if e, err = in.open(o); err != nil {
		goBack(err)
	}
	decided.Lock()
	for _, fd := range append(in.descriptors(), state) {
		_ = unix.Close(fd) // all that is needed has its own
	}
	_, _ = os.Unsetenv(resumeEnv), os.Unsetenv(failedEnv) // they fail only for invalid names
	if failure != "" {
		in.Result.Err = fmt.Errorf("%w: the new one failed: %s", errHalfDone, failure)
		o.Log.Error("upgrade failed", "error", in.Result.Err)
	} else {
		o.Log.Info("upgrade done")
	}
	e.recordUpgrade(in.Result)
	return e, nil
}

// executePrevious returns to the old program, and tells it why. State is the descriptor of the inheritance as that
// program has left it. It serves if no new one can be written. The function returns only with an error.
func (in *inheritance) executePrevious(state int, why any) error {
	if changed, err := in.leave(); err == nil {
		defer changed.Close()
		unix.CloseOnExec(state)
		state = int(changed.Fd())
	}
	return execute(in.Previous, resumeEnv+"="+strconv.Itoa(state), fmt.Sprint(failedEnv, "=", why))
}

// readInheritance also returns the descriptor of its file.
func readInheritance() (in *inheritance, fd int, err error) {
	if fd, err = strconv.Atoi(os.Getenv(resumeEnv)); err != nil {
		return nil, 0, fmt.Errorf("%s is only for upgrades: unset it", resumeEnv)
	}
	f, err := copyOf(fd)
	if err == nil {
		defer f.Close() // read only
		err = json.NewDecoder(io.NewSectionReader(f, 0, 1<<40)).Decode(&in)
	}
	if err != nil {
		return nil, 0, fmt.Errorf("%s is only for upgrades: %w", resumeEnv, err)
	}
	return in, fd, nil
}

// copyOf returns a file with a descriptor of its own, which no other program gets.
func copyOf(fd int) (*os.File, error) {
	own, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("descriptor %d: %w", fd, err)
	}
	return os.NewFile(uintptr(own), "inherited"), nil
}

// open leaves the descriptors of the inheritance as they are, so that the old program can use them after an error.
func (in *inheritance) open(o Options) (e *process, err error) {
	_ = os.WriteFile("/proc/self/comm", []byte(in.Name), 0) // only for people; it is the number of a descriptor now
	e = &process{fixed: in.Fixed, options: o, checked: &checkResult{Warnings: in.Warnings}}
	var listener, lock *os.File
	for fd, f := range map[int]**os.File{in.Listener: &listener, in.SocketLock: &lock, in.Claim: &e.claim,
		in.RecordsServer: &e.records.server, in.RecordsClient: &e.records.client} {
		if *f, err = copyOf(fd); err != nil {
			return nil, err
		}
	}
	e.socket = rundir.ResumeControl(e.Socket, listener, lock)
	if err := e.openTrail(in.Limits); err != nil {
		return nil, err
	}
	if err := e.loader.keys.resume(in.Enforcer.Settings); err != nil {
		o.Log.Error("accounts won't get certificates until the next reload", "error", err)
	}
	e.loader.tracking.resume(&in.Enforcer.Settings)
	switch os.Getenv(faultEnv) {
	case "panic":
		panic("for a test")
	case "hang":
		o.Log.Warn("the new program hangs, for a test")
		select {}
	}
	e.supervisor, err = enforcer.Resume(e.enforcerConfig(in.Limits), in.Enforcer)
	return e, err
}
