// SPDX-License-Identifier: Apache-2.0

//go:build linux

package logins

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/kill/hostlogins"
	"github.com/curfew-proxy/curfew/agent/kill/reaper"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/test/kit"
)

// Answers of a connector, as the first release with ActionLogins sends them.
const (
	stateGone  = `{"empty":true}`
	stateEmpty = `{"found":true,"empty":true}`
	stateBusy  = `{"found":true}`
	stateEnded = `{"found":true,"done":true,"unix_users":{"1001":"deploy"},"unmarked":[{"uid":1001,"count":1,"pids":[7]}],` +
		`"ended":{"count":1,"first":[{"pid":42,"uid":1001,"age":3600000000000,"program":"tmux"}]}}`
)

// fakeHosts implements Connectors. Each login has one job until it is ended.
type fakeHosts struct {
	mu     sync.Mutex
	isAway bool
	idle   string // the answer about a login that isn't ended
	asked  []string
	ends   int
	during func() // is called during a request
}

func (f *fakeHosts) AskLogins(_ context.Context, name, _ string, r dialout.Request) (io.Reader, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.asked = append(f.asked, name)
	if f.isAway {
		return nil, ErrSilent
	}
	if f.during != nil {
		f.during()
	}

	var answers []byte
	for _, q := range r.Logins {
		state := f.idle
		if q.End {
			state = stateEnded
			f.ends++
		}
		answers = append(binary.BigEndian.AppendUint32(answers, uint32(len(state))), state...)
	}
	return bytes.NewReader(answers), nil
}

func (f *fakeHosts) IsConnected(_, _ string) bool                 { return !f.isAway }
func (f *fakeHosts) Generation(string) (dialout.Generation, bool) { return 0, true }

// ledgerRig is a rig whose logins are behind connectors. The tests call poll in place of Ledger.Run.
type ledgerRig struct {
	*rig
	hosts *fakeHosts
	dir   string
}

func newLedgerRig(t testing.TB) *ledgerRig {
	r := &ledgerRig{rig: newRig(t), hosts: &fakeHosts{idle: stateBusy}, dir: t.TempDir()}
	r.Policies = func() map[string]Policy { return map[string]Policy{"ssh.*": {}} }
	r.restart("first")
	return r
}

// restart starts a new proxy process, whose table is empty.
func (r *ledgerRig) restart(bootID string) {
	config := r.Config
	config.Ledger = NewLedger(LedgerConfig{Dir: r.dir, BootID: bootID, Clock: r.clock, Log: r.Log, Connectors: r.hosts,
		IsAbandoned: func(string) bool { return false }})
	r.Tracker = New(config)
	r.forgetSessions()
}

func (r *ledgerRig) logIn(s session.Session, connector string) {
	r.t.Helper()

	c := session.NewConnection(s.ID)
	c.Service = "ssh." + connector
	c.Login = session.ConnectorLogin{Instance: "key of " + connector, Label: s.ID.String()}
	kit.Check(r.t, r.Claim(c, nil))
}

func (r *ledgerRig) poll() {
	for h, entries := range r.Ledger.takeDue() {
		r.Ledger.ask(r.t.Context(), h, entries, false, 0)
	}
	r.Ledger.flush()
}

// kill kills a user whose sessions the table has forgotten. Its cutoff can't be compared with their times.
func (r *ledgerRig) kill(name string) Report {
	return r.conclude(name, r.endFor(session.ReasonKilled), r.clock.Boot())
}

func (r *ledgerRig) files() int { return len(must(os.ReadDir(r.dir))) }

// The file is from a boot that had lasted longer than this one, so the login would seem to be newer than the kill.
func TestStoredLoginOpensAfterAReboot(t *testing.T) {
	r := newLedgerRig(t)
	file := `{"service":"ssh.web5","instance":"i","generation":7,"label":"l","boot_id":"earlier","owner":{"session":` +
		`{"identity":{"issuer":"idp","subject":"1","user_name":"alice"},"deadline":"2020-01-01T00:00:00Z"},` +
		`"until":9000000000000000,"service":"ssh.web5","began":8000000000000000}}`
	kit.WriteFile(t, filepath.Join(r.dir, fmt.Sprintf("%016x.json", idOf("i", "l"))), file)
	r.restart("second")

	report := r.kill("alice")
	if report.Ended != 1 || report.Error != "" {
		t.Fatalf("%+v", report)
	}
	p := report.List[0]
	if age := r.clock.Wall().Sub(p.Started); p.UnixUser != "deploy" || p.Host() != "web5" || age.Round(time.Hour) != time.Hour {
		t.Errorf("%+v", p)
	}
	if u := report.Survivors.Unmarked; len(u) != 1 || u[0].Connector != "web5" || u[0].UnixUser != "deploy" {
		t.Errorf("%+v", u)
	}
}

func TestDamagedLedgerFileIsAProblem(t *testing.T) {
	r := newLedgerRig(t)
	path := filepath.Join(r.dir, "8000000000000001.json")
	kit.WriteFile(t, path, `{"service":`)
	r.review()
	if problems := r.Problems(); len(problems) != 1 || !strings.Contains(problems[0].Text, path) {
		t.Errorf("%+v", problems)
	}

	kit.Check(t, os.Remove(path))
	r.review()
	if problems := r.Problems(); len(problems) > 0 {
		t.Errorf("after the file was deleted: %+v", problems)
	}
}

func TestLoginThatAnOldProcessAddsIsFound(t *testing.T) {
	r := newLedgerRig(t)
	old := r.Tracker
	s := r.signIn("alice")
	r.restart("first")
	next := r.Tracker

	r.Tracker = old
	r.logIn(s, "web5")
	r.Tracker = next
	if report := r.kill("alice"); report.Ended != 1 {
		t.Errorf("%+v", report)
	}
}

func TestKillAsksOnlyTheUsersHosts(t *testing.T) {
	r := newLedgerRig(t)
	r.logIn(r.signIn("alice"), "web5")
	r.logIn(r.signIn("bob"), "web6")
	r.restart("first")

	r.Revoked(t.Context(), everyLogin, 1) // as each open dashboard does

	if report := r.kill("alice"); report.Ended != 1 || strings.Join(r.hosts.asked, " ") != "web5" {
		t.Errorf("%+v, after asking %v", report, r.hosts.asked)
	}
}

func TestLoginsAreLimitedPerHost(t *testing.T) {
	r := newLedgerRig(t)
	s := r.signIn("alice")
	for i := range MaxPerPerson {
		other := &login{id: uint64(i), host: fmt.Sprint(i), person: s.Identity}
		other.open.Store(&s.ID)
		r.logins[other.id] = other
	}
	r.logIn(s, "web5")
}

func TestSilentHostFailsKillsForADayAndThenWarns(t *testing.T) {
	r := newLedgerRig(t)
	r.logIn(r.signIn("alice"), "web5")
	r.restart("first")
	r.hosts.isAway = true
	if report := r.kill("alice"); report.Error != "connector web5: no response" {
		t.Errorf("%+v", report)
	}

	r.poll()
	r.pass(lostAfter)
	r.restart("second")
	r.hosts.asked = nil
	if report := r.kill("alice"); report.Error != "" || !strings.Contains(report.UnseenOn, "web5") || r.hosts.asked != nil {
		t.Errorf("a day later: %+v, after asking %v", report, r.hosts.asked)
	}

	r.pass(keepLost)
	r.poll()
	if report := r.kill("alice"); report.UnseenOn != "" || r.files() != 0 {
		t.Errorf("after 90 days: %+v", report)
	}
}

func TestSilentHostDoesNotMatterAfterTheLastProcess(t *testing.T) {
	for _, state := range []string{stateGone, stateEmpty} {
		r := newLedgerRig(t)
		r.logIn(r.signIn("alice"), "web5")
		r.hosts.idle = state
		r.pass(minPoll)
		r.poll()

		r.restart("first")
		r.hosts.isAway = true
		if report := r.Running(t.Context(), everyLogin, 1); report.Error != "" {
			t.Errorf("%s: the list: %+v", state, report)
		}
		if report := r.kill("alice"); report.Error != "" {
			t.Errorf("%s: %+v", state, report)
		}

		r.hosts.isAway = false
		r.poll()
		if state == stateEmpty && r.hosts.ends != 1 {
			t.Error("the host wasn't told of the end")
		}
	}
}

func TestStoredUntrackedLoginsAreNamedForAMonth(t *testing.T) {
	r := newLedgerRig(t)
	const user = `{"identity":{"issuer":"idp","subject":"1","user_name":"alice"}}`
	at := r.clock.Wall().Format(time.RFC3339)
	r.UntrackedFile = kit.TempFile(t, "untracked.json",
		fmt.Sprintf(`[{"session":%s,"service":"ssh.*","at":%q},{"session":%[1]s,"service":"ssh.web5","at":%[2]q}]`, user, at))
	r.restart("first")

	if got := r.Preview(t.Context(), everyLogin, false); len(got.Untracked) != 1 || len(got.Survivors.Unmarked) != 1 {
		t.Errorf("%+v", got)
	}
	r.pass(keepUntracked + time.Hour)
	if got := r.kill("alice"); len(got.Untracked)+len(got.Survivors.Unmarked) > 0 {
		t.Errorf("a month later: %+v", got)
	}
}

func TestConfirmedEndOutlivesARestart(t *testing.T) {
	r := newLedgerRig(t)
	r.logIn(r.signIn("alice"), "web5")
	r.forgetSessions()
	r.kill("alice")
	r.poll()

	r.restart("first")
	r.hosts.isAway = true
	if report := r.kill("alice"); report.Error != "" {
		t.Errorf("%+v", report)
	}
}

func TestSparedProcessIsNotForgottenInARestart(t *testing.T) {
	r := newLedgerRig(t)
	r.logIn(r.signIn("alice"), "web5")
	for _, e := range r.Ledger.entries {
		spared := hostlogins.State{Found: true, Done: true, Spared: 1, Running: hostlogins.Processes{Count: 1}}
		r.Ledger.applyLocked(e, dialout.LoginQuery{End: true, Describe: true}, &spared, r.clock.Boot())
	}
	r.Ledger.flush()

	r.restart("first")
	r.hosts.isAway = true
	if report := r.kill("alice"); report.Error == "" {
		t.Errorf("%+v", report)
	}
}

func TestGraceAfterSIGTERMIsNotBeingStuck(t *testing.T) {
	r := newLedgerRig(t)
	r.logIn(r.signIn("alice"), "web5")
	r.Ledger.end(slices.Collect(maps.Keys(r.Ledger.entries)), true)

	r.pass(reaper.Grace + time.Second)
	r.review()
	if progress := r.progressOf(r.all()[0]); progress != nothingRecorded {
		t.Errorf("a second after SIGKILL, the progress is %v", progress)
	}
}

func TestNewConnectionOfAnEmptyLoginIsStoredAtOnce(t *testing.T) {
	r := newLedgerRig(t)
	s := r.signIn("alice")
	r.logIn(s, "web5")
	r.hosts.idle = stateEmpty
	r.pass(minPoll)
	r.poll()

	r.logIn(s, "web5")
	r.restart("first")
	r.hosts.isAway = true
	if report := r.kill("alice"); report.Error == "" {
		t.Errorf("%+v", report)
	}
}

func TestConnectionDuringAPollKeepsItsLogin(t *testing.T) {
	r := newLedgerRig(t)
	s := r.signIn("alice")
	r.logIn(s, "web5")
	r.hosts.idle = stateGone
	r.hosts.during = func() { r.logIn(s, "web5") }

	r.pass(minPoll)
	r.poll()
	if len(r.hosts.asked) != 1 || r.files() != 1 {
		t.Errorf("%d files after asking %v", r.files(), r.hosts.asked)
	}
}

// BenchmarkKillAmongManyLogins is a node's own share of a kill, without the network.
func BenchmarkKillAmongManyLogins(b *testing.B) {
	for _, logins := range []int{10, 5000} {
		b.Run(fmt.Sprint(logins), func(b *testing.B) {
			r := newLedgerRig(b)
			for i := range logins {
				r.logIn(r.signIn(fmt.Sprint("user", i)), fmt.Sprint("web", i))
			}
			r.restart("first")
			r.pass(lateLogins)

			for i := 0; b.Loop(); i++ {
				r.kill(fmt.Sprint("user", i%logins))
			}
		})
	}
}
