// SPDX-License-Identifier: Apache-2.0

package vm

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/kill/reaper"
	"github.com/curfew-proxy/curfew/test/kit"
)

// shortTTL is the life of a session that must expire. Its logins must fit into that time.
const shortTTL = 25 * time.Second

const demoProvider = `url: https://localhost:8443
providers: [{name: sso, issuer: 'http://127.0.0.1:9000', client_id: curfew, client_secret_file: client-secret}]
`

// signInAtProvider signs alice in as a user does, because only such a session can be extended.
func signInAtProvider(t *testing.T) person {
	t.Helper()
	home := t.TempDir()
	t.Setenv("XDG_CONFIG_HOME", home)
	t.Setenv("BROWSER", "curfew-demo browser")
	must(t, "curfew", "login", "localhost:8443", "--accept-new")

	var alice person
	kit.Check(t, filepath.WalkDir(home, func(path string, _ fs.DirEntry, err error) error {
		if filepath.Base(path) == "cert.pem" {
			alice.Credentials = credentialsIn(filepath.Dir(path))
		}
		return err
	}))
	return alice
}

func TestProcessesSurviveARestartAndAnExtension(t *testing.T) {
	startUnit(t, "provider", "--service-type=notify", "curfew-demo", "serve")
	writeFile(t, "/etc/curfew/client-secret", "demo\n", 0o600)
	useNewAgent(t, systemSSH.yaml()+withSessionSSH.yaml()+demoProvider)
	h := newHost(t)

	alice := signInAtProvider(t)
	h.startJob(h.login(alice, withSessionSSH), "with-session")
	h.login(alice, systemSSH).run("away job waiting sh -c 'await stopped && away job meanwhile; exec sleep 3000'")
	h.awaitJobs("waiting")

	must(t, "systemctl", "stop", "curfew")
	h.create("stopped")
	h.awaitJobs("meanwhile")
	must(t, "systemctl", "start", "curfew")

	jobs := []string{"with-session", "waiting", "meanwhile"}
	h.awaitReview()
	h.mustRun(jobs...)

	must(t, "curfew", "extend")
	h.awaitReview()
	h.mustRun(jobs...)

	kill(t, "--subject", "alice")
	h.mustBeGone(jobs...)
}

func TestProcessesEndAtADeadlineWithTheProxyStopped(t *testing.T) {
	h := newHostWith(t, withSessionSSH)
	proxy := proxyPID(t)
	fay := newPerson(t, "fay", shortTTL)
	h.startJob(h.login(fay, withSessionSSH), "fay")

	// A proxy process that hangs for ten seconds is replaced, and the new one would end the job.
	eventually(t, "the last second of the session", func() error {
		if left := time.Until(fay.session.Deadline); left > time.Second {
			return fmt.Errorf("%v are left", left)
		}
		return nil
	})
	signalTo(t, proxy, syscall.SIGSTOP)
	t.Cleanup(func() { _ = syscall.Kill(proxy, syscall.SIGCONT) }) // it may have been replaced
	h.mustRun("fay")

	h.awaitGone("fay")
	t.Logf("the job has ended %v after the deadline", time.Since(fay.session.Deadline).Round(time.Millisecond))
	if state := stateOf(proxy); state != "T" {
		t.Errorf("the job has ended only after the stopped proxy process, whose state is %q\n%s", state, journal())
	}
}

// At SIGTERM, one of these jobs cleans up with a further program, and the other goes on.
const signalledScript = `
cd ` + jobDir + `
away job polite sh -c 'trap "sleep 1 && touch cleaned; exit" TERM; touch polite-ready; sleep 3000 & wait'
away job stubborn perl -e '
	$SIG{TERM} = sub { open my $file, ">", "warned" };
	open my $file, ">", "stubborn-ready";
	sleep 1000 for 1 .. 3'
`

func TestProcessesAtATimeout(t *testing.T) {
	h := newHostWith(t, systemSSH, withSessionSSH)
	gil := newPerson(t, "gil", shortTTL)
	h.startJob(h.login(gil, systemSSH), "upgrade")
	h.login(gil, withSessionSSH).run(signalledScript)
	h.awaitJobs("polite", "stubborn")
	h.awaitFile("polite-ready")
	h.awaitFile("stubborn-ready")

	h.awaitFile("warned")
	if early := time.Until(gil.session.Deadline); early > 0 {
		t.Errorf("SIGTERM came %v before the deadline", early)
	}

	h.awaitGone("stubborn", "polite")
	if after := time.Since(gil.session.Deadline); after < reaper.Grace {
		t.Errorf("SIGKILL came %v after the deadline", after)
	}
	if _, err := os.Stat(jobDir + "/cleaned"); errors.Is(err, fs.ErrNotExist) {
		t.Error("the handler of SIGTERM has not finished")
	}

	h.awaitReview()
	h.mustRun("upgrade")

	result := kill(t, "--subject", "gil")
	h.mustBeGone("upgrade")
	if len(result.Sessions) != 0 || result.Processes.Ended != 1 {
		t.Errorf("a kill of one process without a session: %+v", result)
	}
}
