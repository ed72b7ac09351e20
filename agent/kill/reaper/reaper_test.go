// SPDX-License-Identifier: Apache-2.0

//go:build linux

package reaper

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/bpf/procmark"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/fakemarks"
)

const (
	ann = 1 + iota // logins
	bob
)

// rig runs a Keeper with two logins, in simulated time.
type rig struct {
	*Keeper
	kernel *fakemarks.Kernel
}

func inBubble(t *testing.T, test func(*testing.T, rig)) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		now := func() session.Instant { return session.Instant(time.Hour + time.Since(began)) }

		r := rig{kernel: fakemarks.New()}
		r.Keeper = NewKeeper(r.kernel, now, slog.New(slog.DiscardHandler))
		for _, login := range []uint64{ann, bob} {
			_ = r.kernel.Put(login, "box", nil)
			_ = r.kernel.Claim(procmark.Claim{Login: login, Socket: closedSocket(login)})
		}

		go func() { _ = r.Run(t.Context()) }()
		synctest.Wait()
		test(t, r)
	})
}

func closedSocket(cookie uint64) session.Socket {
	tuple := session.Tuple{Local: netip.MustParseAddrPort("127.0.0.1:1"), Remote: netip.MustParseAddrPort("127.0.0.1:2")}
	return session.Socket{Tuple: tuple, Cookie: cookie}
}

func (r rig) kill(t *testing.T, login uint64) Outcome {
	t.Helper()
	if err := r.end([]uint64{login}, false); err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), Patience)
	defer cancel()
	r.reaper.Wait(ctx, []uint64{login})

	outcome, _ := r.reaper.Outcome(login)
	return outcome
}

func (r rig) has(login uint64) bool {
	_, found, _ := r.kernel.Login(login)
	return found
}

func (r rig) wantSignals(t *testing.T, what string, pid int, want ...unix.Signal) {
	t.Helper()
	synctest.Wait()
	if got := r.kernel.Signals(pid); !slices.Equal(got, want) {
		t.Errorf("%s got %v, want %v", what, got, want)
	}
}

func TestKillEndsOnlyTheCommandsOfItsLogin(t *testing.T) {
	inBubble(t, func(t *testing.T, r rig) {
		job := r.kernel.Start(ann, "job", fakemarks.IgnoresTERM)
		others := r.kernel.Start(bob, "job", fakemarks.Obeys)
		monitor := r.kernel.Add(fakemarks.Process{Login: ann, Program: "sshd"})

		got := r.kill(t, ann)
		if got.Done == 0 || got.Ended != 1 || got.Left != 0 || len(got.EndedList) != 1 || got.EndedList[0].PID != job {
			t.Errorf("%+v", got)
		}

		time.Sleep(time.Hour)
		r.wantSignals(t, "the job", job, unix.SIGKILL)
		r.wantSignals(t, "another person's job", others)
		r.wantSignals(t, "root's sshd", monitor)
	})
}

// A user can stop the part of sshd that runs under her account. It would keep her forwarded ports open.
func TestTheUsersPartOfSSHDGetsTimeToCleanUp(t *testing.T) {
	inBubble(t, func(t *testing.T, r rig) {
		sshd := r.kernel.Add(fakemarks.Process{Login: ann, Program: "sshd", UID: 1000})
		began := time.Now()

		got := r.kill(t, ann)
		if got.Done == 0 || got.Ended != 0 || time.Since(began) < sshdGrace {
			t.Errorf("after %v: %+v", time.Since(began), got)
		}
		r.wantSignals(t, "sshd", sshd, unix.SIGKILL)
	})
}

func TestTimeoutWarnsFirst(t *testing.T) {
	inBubble(t, func(t *testing.T, r rig) {
		polite := r.kernel.Start(ann, "polite", fakemarks.Obeys)
		stubborn := r.kernel.Start(ann, "stubborn", fakemarks.IgnoresTERM)
		_ = r.end([]uint64{ann}, true)
		synctest.Wait()
		cleanUp := r.kernel.Start(ann, "clean-up", fakemarks.Obeys)

		time.Sleep(Grace - time.Millisecond)
		r.wantSignals(t, "the stubborn job", stubborn, unix.SIGTERM)
		r.wantSignals(t, "a program of a handler", cleanUp)

		time.Sleep(2 * time.Millisecond)
		r.wantSignals(t, "the polite job", polite, unix.SIGTERM)
		r.wantSignals(t, "the stubborn job", stubborn, unix.SIGTERM, unix.SIGKILL)

		time.Sleep(time.Second)
		if got, _ := r.reaper.Outcome(ann); got.Done == 0 || got.Ended != 3 {
			t.Errorf("%+v", got)
		}
	})
}

func TestKillHastensATimeout(t *testing.T) {
	inBubble(t, func(t *testing.T, r rig) {
		r.kernel.Start(ann, "stubborn", fakemarks.IgnoresTERM)
		_ = r.end([]uint64{ann}, true)
		time.Sleep(time.Second)

		began := time.Now()
		if got := r.kill(t, ann); got.Done == 0 || got.Ended != 1 || time.Since(began) > time.Second {
			t.Errorf("after %v: %+v", time.Since(began), got)
		}
	})
}

func TestSurvivorIsReportedUntilItHasGone(t *testing.T) {
	inBubble(t, func(t *testing.T, r rig) {
		stuck := r.kernel.Start(ann, "stuck", fakemarks.Stuck)
		r.kernel.Start(ann, "job", fakemarks.Obeys)

		for range 2 {
			got := r.kill(t, ann)
			if got.Done != 0 || got.Ended != 1 || got.Left != 1 || got.LeftList[0].PID != stuck || len(got.EndedList) != 1 {
				t.Fatalf("%+v", got)
			}
			time.Sleep(2 * time.Hour)
		}

		r.kernel.Exit(stuck)
		time.Sleep(2 * longestPause)
		if got, _ := r.reaper.Outcome(ann); got.Done == 0 || got.Ended != 2 || got.Left != 0 {
			t.Errorf("%+v", got)
		}
	})
}

func TestAProcessThatNoListShowsIsTrapped(t *testing.T) {
	inBubble(t, func(t *testing.T, r rig) {
		hopper := r.kernel.Start(ann, "hopper", fakemarks.Hops)
		time.Sleep(time.Hour)
		if !r.has(ann) {
			t.Fatal("the record of a login that still forks was deleted")
		}

		got := r.kill(t, ann)
		if got.Done == 0 || r.kernel.Runs(hopper) || r.kernel.Trapping() {
			t.Errorf("%+v; runs: %v; the trap stays: %v", got, r.kernel.Runs(hopper), r.kernel.Trapping())
		}
	})
}

func TestAFailedListProvesNothing(t *testing.T) {
	inBubble(t, func(t *testing.T, r rig) {
		job := r.kernel.Start(ann, "job", fakemarks.Obeys)
		r.kernel.FailLists(errors.New("no memory"))
		if got := r.kill(t, ann); got.Done != 0 || got.Error != "no memory" {
			t.Errorf("%+v", got)
		}

		r.kernel.FailLists(nil)
		time.Sleep(2 * longestPause)
		r.wantSignals(t, "the job", job, unix.SIGKILL)
	})
}

func TestDeadlineHoldsWithoutTheProxyProcess(t *testing.T) {
	inBubble(t, func(t *testing.T, r rig) {
		job := r.kernel.Start(ann, "job", fakemarks.Obeys)
		extended := r.kernel.Start(bob, "job", fakemarks.Obeys)
		for _, login := range []uint64{ann, bob} {
			_ = r.update(request{login: login, deadline: r.now().Add(time.Minute)})
		}

		time.Sleep(time.Minute + deadlineGrace - time.Millisecond)
		_ = r.update(request{login: bob, deadline: r.now().Add(time.Hour)})
		r.wantSignals(t, "the job, before the deadline,", job)

		time.Sleep(2 * time.Millisecond)
		r.wantSignals(t, "the job", job, unix.SIGTERM)
		r.wantSignals(t, "the job of an extended session", extended)
	})
}

func TestRecordsGoWithTheirLastProcess(t *testing.T) {
	inBubble(t, func(t *testing.T, r rig) {
		job := r.kernel.Start(ann, "job", fakemarks.Obeys)
		r.kernel.Exit(r.kernel.Start(bob, "true", fakemarks.Obeys))
		time.Sleep(3 * collectEvery)
		if claims, _ := r.kernel.Claims(); len(claims) > 0 || r.has(bob) || !r.has(ann) {
			t.Fatalf("claims: %v; the empty login: %v; the one with a job: %v", claims, r.has(bob), r.has(ann))
		}

		r.kernel.Exit(job)
		time.Sleep(2 * collectEvery)
		if r.has(ann) {
			t.Error("the record stays")
		}
	})
}

func TestALostMarkIsRememberedForAnHourAfterTheKill(t *testing.T) {
	inBubble(t, func(t *testing.T, r rig) {
		r.kernel.Lose(ann)
		time.Sleep(48 * time.Hour)
		r.kill(t, ann)

		time.Sleep(keepLost - time.Second)
		if !r.has(ann) {
			t.Fatal("it was forgotten too early")
		}
		time.Sleep(2 * collectEvery)
		if r.has(ann) {
			t.Error("the record stays")
		}
	})
}

// curfew kill --local, or the agent before a restart, can stop before the last process has gone.
func TestKeeperFinishesTheEndsOfOthers(t *testing.T) {
	inBubble(t, func(t *testing.T, r rig) {
		job := r.kernel.Start(ann, "job", fakemarks.Obeys)
		_ = r.kernel.End(ann, r.now())

		time.Sleep(collectEvery + time.Second)
		r.wantSignals(t, "the job", job, unix.SIGKILL)

		time.Sleep(keepOutcome + collectEvery)
		if r.has(ann) {
			t.Error("the record stays")
		}
	})
}

func FuzzRequest(f *testing.F) {
	f.Add(request{verb: verbClaim, service: "box", login: 7, owner: []byte("{}"), deadline: 9}.encode())
	f.Add(request{verb: verbList, logins: []uint64{1, 2}, patience: time.Second}.encode())

	f.Fuzz(func(t *testing.T, message []byte) {
		r, err := readRequest(bytes.NewReader(message))
		if err != nil {
			return
		}

		again, err := readRequest(bytes.NewReader(r.encode()))
		if err != nil || !bytes.Equal(again.encode(), r.encode()) || r.patience > maxPatience {
			t.Errorf("%+v became %+v: %v", r, again, err)
		}
	})
}

func TestEmptyLoginsStayWhileTheirUserHasUnmarkedProcesses(t *testing.T) {
	inBubble(t, func(t *testing.T, r rig) {
		logInAndOut := func(login uint64) {
			_ = r.kernel.Put(login, "box", nil)
			r.kernel.LogIn(login, 1000)
			r.kernel.Exit(r.kernel.Start(login, "tmux: client", fakemarks.Obeys))
		}
		server := r.kernel.Add(fakemarks.Process{Program: "tmux: server", Account: 1000})

		logInAndOut(ann)
		time.Sleep(time.Hour + time.Second)
		if !r.has(ann) {
			t.Error("the login is forgotten")
		}

		for i := range uint64(maxEmpty) {
			logInAndOut(100 + i)
		}
		time.Sleep(collectEvery)
		if all, _ := r.kernel.Logins(); len(all) != maxEmpty || r.has(ann) {
			t.Errorf("%d logins stay; the oldest: %v", len(all), r.has(ann))
		}

		r.kernel.Exit(server)
		time.Sleep(collectEvery)
		if all, _ := r.kernel.Logins(); len(all) > 0 {
			t.Errorf("%d logins stay without a reason", len(all))
		}
	})
}

func TestParentsAreSignalledFirstExceptForSudo(t *testing.T) {
	inBubble(t, func(t *testing.T, r rig) {
		for i, program := range []string{"bash", "sudo", "sudo", "sh", "rsync"} {
			p := procmark.Process{Login: ann, Command: true, Program: program, Started: session.Instant(i)}
			r.kernel.Add(fakemarks.Process{Process: p})
		}

		var order []session.Instant
		for _, p := range r.kill(t, ann).EndedList {
			order = append(order, p.Started)
		}
		if !slices.Equal(order, []session.Instant{0, 3, 4, 2, 1}) {
			t.Errorf("the order of the signals: %v", order)
		}
	})
}
