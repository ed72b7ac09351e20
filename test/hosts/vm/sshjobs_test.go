// SPDX-License-Identifier: Apache-2.0

package vm

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
)

// A job is a process with a name. It writes its PID to a file, so the tests judge it by /proc, and not by Curfew's lists.

// jobDir has the file NAME.pid for each job, and the files by which tests and jobs signal to each other.
const jobDir = "/run/jobs"

// scripts are the commands for logins.
var scripts = map[string]string{
	// job NAME [COMMAND...] becomes that command, or sleeps.
	"job": `echo $$ >"` + jobDir + `/$1.pid"; shift; [ $# -gt 0 ] || set -- sleep 3000; exec "$@"`,
	// away COMMAND... leaves the login's session and its output.
	"away": `exec setsid --fork "$@" >/dev/null 2>&1 </dev/null`,
	// await FILE waits for the test to create a file, or to end.
	"await": `until [ -e "` + jobDir + `/$1" ]; do [ -d ` + jobDir + ` ] || exit 1; sleep 0.5; done`,
}

func (h *host) prepareJobs() {
	h.t.Helper()
	for name, script := range scripts {
		writeFile(h.t, "/usr/local/bin/"+name, "#!/bin/sh\n"+script+"\n", 0o755)
	}

	kit.Check(h.t, os.MkdirAll(jobDir, 0o777))
	kit.Check(h.t, os.Chmod(jobDir, 0o777))
	h.t.Cleanup(h.removeJobs)
}

// removeJobs ends the jobs that still run. A job that starts afterwards fails.
func (h *host) removeJobs() {
	const closedDir = jobDir + ".closed"
	kit.Check(h.t, os.Rename(jobDir, closedDir))

	files, _ := filepath.Glob(closedDir + "/*.pid") // the pattern is valid
	for _, file := range files {
		if pid, err := readPID(file); err == nil && isRunning(pid) {
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may exit meanwhile
		}
	}
	kit.Check(h.t, os.RemoveAll(closedDir))
}

func readPID(file string) (int, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(text)))
}

// stateOf returns the letter that ps shows for a process, or "" if there is none.
func stateOf(pid int) string {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return ""
	}
	return string(stat[strings.LastIndexByte(string(stat), ')')+2])
}

func isRunning(pid int) bool { return !slices.Contains([]string{"", "Z", "X"}, stateOf(pid)) }

// awaitJobs waits until these jobs run.
func (h *host) awaitJobs(names ...string) {
	h.t.Helper()
	for _, name := range names {
		eventually(h.t, "the job "+name, func() error {
			pid, err := readPID(filepath.Join(jobDir, name+".pid"))
			if err != nil {
				return err
			}

			program, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)) // empty if it has exited
			if !isRunning(pid) || string(program) == "job\n" {
				return fmt.Errorf("process %d does not run its command", pid)
			}
			h.jobs[name] = pid
			return nil
		})
	}
}

// startJob starts a job that outlives the login, and waits until it runs.
func (h *host) startJob(l login, name string) {
	h.t.Helper()
	l.run("away job " + name)
	h.awaitJobs(name)
}

// pid returns the PID of a job that awaitJobs has seen.
func (h *host) pid(name string) int {
	h.t.Helper()
	if h.jobs[name] == 0 {
		h.t.Fatalf("the test has not waited for the job %s", name)
	}
	return h.jobs[name]
}

// mustRun fails the test unless these jobs run now.
func (h *host) mustRun(names ...string) {
	h.t.Helper()
	for _, name := range names {
		if !isRunning(h.pid(name)) {
			h.t.Errorf("the job %s has ended", name)
		}
	}
}

// mustBeGone fails the test if one of these jobs runs now.
func (h *host) mustBeGone(names ...string) {
	h.t.Helper()
	for _, name := range names {
		if pid := h.pid(name); isRunning(pid) {
			h.t.Errorf("the job %s still runs, as process %d in state %s", name, pid, stateOf(pid))
		}
	}
}

// awaitGone waits until these jobs have ended.
func (h *host) awaitGone(names ...string) {
	h.t.Helper()
	for _, name := range names {
		eventually(h.t, "the end of the job "+name, func() error {
			if isRunning(h.pid(name)) {
				return errors.New("it still runs")
			}
			return nil
		})
	}
}

// mustList fails the test unless a list has this job, and returns its entry.
func (h *host) mustList(list []api.Process, name string) api.Process {
	h.t.Helper()
	i := slices.IndexFunc(list, func(p api.Process) bool { return p.PID == h.pid(name) })
	if i < 0 {
		h.t.Fatalf("the job %s, process %d, is not in %+v", name, h.pid(name), list)
	}
	return list[i]
}

// awaitReview returns when the agent has applied its rules to all logins, and has sent the signals that are due. Then a
// test can show that a job stays. Each order causes such a review, so this kills a bystander.
func (h *host) awaitReview() {
	h.t.Helper()
	name := fmt.Sprint("bystander-", len(h.jobs))
	h.startJob(h.login(newPerson(h.t, name, time.Hour), systemSSH), name)

	kill(h.t, "--subject", name)
	h.mustBeGone(name)
}

// create creates a file for which a job waits.
func (h *host) create(name string) {
	h.t.Helper()
	kit.Check(h.t, os.WriteFile(filepath.Join(jobDir, name), nil, 0o644))
}

// awaitFile waits until a job has created a file.
func (h *host) awaitFile(name string) {
	h.t.Helper()
	eventually(h.t, "the file "+name, func() error {
		_, err := os.Stat(filepath.Join(jobDir, name))
		return err
	})
}
