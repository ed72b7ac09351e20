// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

func TestProxyRunsWithoutPrivilege(t *testing.T) {
	t.Parallel()
	look := newRig(t).ask(order{Do: "look"})
	// Without a terminal the proxy cannot type commands into the terminal of the agent.
	if sid, err := unix.Getsid(look.PID); err != nil || sid != look.PID {
		t.Errorf("the proxy %d is in session %d, %v", look.PID, sid, err)
	}
	status := look.Caps
	for _, want := range []string{
		"Uid:\t65534\t65534\t65534\t65534", "Gid:\t65534\t65534\t65534\t65534", "NoNewPrivs:\t1",
		"CapEff:\t0000000000000400", "CapPrm:\t0000000000000400", // CAP_NET_BIND_SERVICE
	} {
		if !strings.Contains(status, want) {
			t.Errorf("no %q in %s", want, status)
		}
	}
	if groups := strings.SplitAfter(status, "Groups:")[1]; strings.TrimSpace(strings.SplitN(groups, "\n", 2)[0]) != "" {
		t.Errorf("supplementary groups in %s", status)
	}
}

func TestStopLeavesNothing(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	c := r.connect(1)[0]
	if probe.IsCut(t, c) {
		t.Fatal("no echo")
	}
	pid := r.ask(order{Do: "look"}).PID
	r.cancel()
	r.stopped()
	if err := unix.Kill(pid, 0); !errors.Is(err, unix.ESRCH) {
		t.Errorf("proxy process: %v", err)
	}
	probe.MustEnd(t, c)
}

func TestStubbornProxyIsKilledAfterDrainTimeout(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(c *Config) { c.DrainTimeout = 300 * time.Millisecond })
	c := r.connect(1)[0]
	r.ask(order{Do: "deaf"})
	r.cancel()
	r.stopped()
	probe.MustEnd(t, c)
}

// A reload changes the settings, but not the Config.
func TestDrainTimeoutOfTheSettingsWins(t *testing.T) {
	t.Parallel()

	settings := testSettings("")
	settings.DrainTimeout = 300 * time.Millisecond
	r := newRig(t, func(c *Config) {
		c.DrainTimeout = 30 * time.Second // longer than the test waits, but not than its clean-up does
		c.Load = func() (Settings, error) { return settings, nil }
	})

	r.ask(order{Do: "deaf"})
	r.cancel()
	r.stopped()
}

func TestProxyIsRestarted(t *testing.T) {
	for how, end := range map[string]func(*rig, int){
		"kill -9":         func(r *rig, pid int) { signalTo(r.t, pid, unix.SIGKILL) },
		"exit":            func(r *rig, pid int) { r.ask(order{Do: "exit"}) },
		"garbled message": func(r *rig, pid int) { r.ask(order{Do: "garble"}) },
	} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			c := r.connect(1)[0]
			pid := r.ask(order{Do: "look"}).PID
			end(r, pid)
			probe.MustEnd(t, c)
			kit.Eventually(t, "old proxy is gone", func() bool { return errors.Is(unix.Kill(pid, 0), unix.ESRCH) })
			// Session 1 is open again in the new one: the maps were cleared.
			if a := r.ask(order{Do: "look"}); a.PID == pid || len(a.Sockets) != 0 {
				t.Errorf("new proxy: %+v", a)
			}
			if probe.IsCut(t, r.connect(1)[0]) {
				t.Error("the new proxy does not serve")
			}
		})
	}
}

func TestBackoff(t *testing.T) {
	var b backoff
	for i, want := range []time.Duration{0, 100, 200, 400, 800, 1600, 3200, 5000, 5000} {
		if got := b.next(time.Second); got != want*time.Millisecond {
			t.Errorf("restart %d after %v, want %v", i, got, want*time.Millisecond)
		}
	}
	if got := b.next(30 * time.Second); got != 0 {
		t.Errorf("after 30 healthy seconds: %v", got)
	}
}

// Layer 2 with the proxy stopped: the promise is 2.5 s, and a busy machine may add as much.
func TestStoppedProxyIsSwept(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	c := r.connect(1)[0]
	pid := r.ask(order{Do: "look"}).PID
	deadline := bpf.Now().Add(500 * time.Millisecond)
	r.ask(order{Do: "move", Deadline: deadline})
	signalTo(t, pid, unix.SIGSTOP)
	probe.MustEnd(t, c)
	if late := bpf.Now().Sub(deadline); late < 0 || late > 5*time.Second {
		t.Errorf("cut %v after the deadline", late)
	}
	signalTo(t, pid, unix.SIGCONT)
}

func TestHungProxyIsReplaced(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(c *Config) { c.HangTimeout = 4 * time.Second })
	c := r.connect(1)[0]
	pid := r.ask(order{Do: "look"}).PID
	r.ask(order{Do: "hang"})
	kit.Eventually(t, "silence is noticed", func() bool { return r.super.counters.missed.Load() > 0 })
	probe.MustEnd(t, c)
	kit.Eventually(t, "old proxy is gone", func() bool { return errors.Is(unix.Kill(pid, 0), unix.ESRCH) })
	if probe.IsCut(t, r.connect(1)[0]) {
		t.Error("the new proxy does not serve")
	}
	kit.Eventually(t, "silence is over", func() bool { return !r.super.silent.Load() })
}

// A proxy process that hangs for a while, and then continues, is not killed.
func TestProxyMayRecover(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	c := r.connect(1)[0]
	r.ask(order{Do: "hang"})
	kit.Eventually(t, "silence is noticed", r.super.silent.Load)
	r.ask(order{Do: "unhang"})
	kit.Eventually(t, "silence is over", func() bool { return !r.super.silent.Load() })
	if probe.IsCut(t, c) {
		t.Error("its connection was cut")
	}
}

func TestServiceManagerIsTold(t *testing.T) {
	path := filepath.Join(t.TempDir(), "notify")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	t.Setenv("NOTIFY_SOCKET", path)
	t.Setenv("WATCHDOG_USEC", "200000")
	r := newRig(t)
	expect := func(want string) {
		t.Helper()
		_ = conn.SetReadDeadline(time.Now().Add(10 * time.Second)) // a live socket
		for buf := make([]byte, 512); ; {
			n, err := conn.Read(buf)
			if err != nil {
				t.Fatalf("no %q: %v", want, err)
			}
			if bytes.HasPrefix(buf[:n], []byte(want)) {
				return
			}
		}
	}
	expect("WATCHDOG=1")
	expect("READY=1")
	r.super.Reload()
	expect("RELOADING=1\nMONOTONIC_USEC=")
	expect("READY=1\nSTATUS=configuration reloaded")
	r.ask(order{Do: "refuse"})
	r.super.Reload()
	expect("RELOADING=1\nMONOTONIC_USEC=")
	expect("READY=1\nSTATUS=reload refused, keeping the old configuration: not this one")
	r.cancel()
	expect("STOPPING=1")
	r.stopped()
}

// Regression test: without enforcement in the kernel, a kill request crashed the enforcer.
func TestUserspaceKillIsAnswered(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(c *Config) {
		c.Userspace = true
		c.Load = func() (Settings, error) {
			s := testSettings("")
			s.Env = append(s.Env, userspaceVar+"=1")
			return s, nil
		}
	})
	report := r.ask(order{Do: "kill", Sockets: strangerSockets(t, 1).names}).Report
	if report.Count(bpf.Failed) != 1 || report.Complete() {
		t.Errorf("outcomes %v", report.Outcomes)
	}
	r.cancel()
	r.stopped()
}

func TestConfigValidate(t *testing.T) {
	good := Config{BPF: bpf.Config{Instance: "a"}, UID: 1, GID: 1, Load: func() (Settings, error) { return Settings{}, nil },
		Control: os.Stdin, Records: os.Stdin, Log: slog.New(slog.DiscardHandler)}
	if _, err := New(good); err != nil {
		t.Error(err)
	}
	for what, spoil := range map[string]func(*Config){
		"settings": func(c *Config) { c.Load = nil },
		"root":     func(c *Config) { c.UID = 0 },
		"wheel":    func(c *Config) { c.GID = 0 },
		"instance": func(c *Config) { c.BPF.Instance = "../x" },
		"file":     func(c *Config) { c.Control = nil },
	} {
		c := good
		spoil(&c)
		if _, err := New(c); err == nil {
			t.Errorf("accepted bad %s", what)
		}
	}
}

// testEnforcerMain is a whole enforcer process, to be killed.
func testEnforcerMain() error {
	orders := os.NewFile(3, "orders")
	s, err := New(Config{
		BPF:  bpf.Config{Instance: os.Args[1]},
		Load: func() (Settings, error) { return testSettings(""), nil },
		UID:  65534, GID: 65534,
		Control: orders, Records: orders, Refresh: func(*Settings) []byte { return nil }, OnReload: func(ReloadResult) {},
		Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		return err
	}
	return s.RunWithSignals(context.Background(), Signals())
}

func startEnforcer(t *testing.T, instance string, orders *os.File) *exec.Cmd {
	t.Helper()
	cmd := exec.Command("/proc/self/exe", instance)
	cmd.Env = append(os.Environ(), roleVar+"=enforcer")
	cmd.ExtraFiles = []*os.File{orders}
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() }) // may have ended before
	return cmd
}

// The enforcer is killed while the proxy process is stopped. The pinned gate still drops packets. A
// new enforcer ends the old connections and replaces the pins, and SIGTERM then leaves nothing.
func TestKilledEnforcer(t *testing.T) {
	t.Parallel()
	r := &rig{t: t, instance: fmt.Sprintf("killed-%d-%d", os.Getpid(), instances.Add(1))}
	var theirs *os.File
	r.orders, theirs = socketpair(t)
	r.in = json.NewDecoder(r.orders)

	first := startEnforcer(t, r.instance, theirs)
	ended, living := r.connect(1)[0], r.connect(1)[0]
	pid := r.ask(order{Do: "look"}).PID
	signalTo(t, pid, unix.SIGSTOP)
	if err := first.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = first.Wait() // killed
	glass, err := bpf.OpenPinned(r.instance)
	if err != nil {
		t.Fatal(err)
	}
	defer glass.Close()
	if _, err := glass.End(func(s bpf.PinnedSession) bool { return s.Label.Subject == "alice" }); err != nil {
		t.Fatal(err)
	}
	probe.MustEnd(t, ended)
	probe.MustEnd(t, living)

	second := startEnforcer(t, r.instance, theirs)
	kit.Eventually(t, "old proxy is gone", func() bool { return errors.Is(unix.Kill(pid, 0), unix.ESRCH) })
	if probe.IsCut(t, r.connect(1)[0]) {
		t.Error("the new proxy does not serve")
	}
	signalTo(t, second.Process.Pid, unix.SIGHUP)
	kit.Eventually(t, "the proxy is told to reload", func() bool { return r.ask(order{Do: "look"}).Reloads == 1 })
	signalTo(t, second.Process.Pid, unix.SIGTERM)
	if err := second.Wait(); err != nil {
		t.Error(err)
	}
	nothingLeft(t, r.instance)
}

// A running proxy process stops when its enforcer was killed.
func TestProxyStopsWithoutEnforcer(t *testing.T) {
	t.Parallel()
	r := &rig{t: t, instance: fmt.Sprintf("orphan-%d-%d", os.Getpid(), instances.Add(1))}
	var theirs *os.File
	r.orders, theirs = socketpair(t)
	r.in = json.NewDecoder(r.orders)
	first := startEnforcer(t, r.instance, theirs)
	pid := r.ask(order{Do: "look"}).PID
	if err := first.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = first.Wait() // killed
	kit.Eventually(t, "the proxy is gone", func() bool { return gone(pid) })
	second := startEnforcer(t, r.instance, theirs)
	r.ask(order{Do: "look"})
	signalTo(t, second.Process.Pid, unix.SIGTERM)
	if err := second.Wait(); err != nil {
		t.Error(err)
	}
	nothingLeft(t, r.instance)
}

// gone reports whether a process has ended. A zombie counts as ended.
func gone(pid int) bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	_, after, _ := strings.Cut(string(stat), ") ")
	return err != nil || strings.HasPrefix(after, "Z")
}

// A sweep just after an end would take the sockets that the proxy process needs for goodbyes and cancels. But one that
// sends heartbeats and never asks for a kill must not keep them.
func TestSweepGivesARunningProxyTime(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	c := r.connect(1)[0]
	counters := &r.super.counters
	before := counters.sweeps.Load()
	r.ask(order{Do: "move", Deadline: bpf.Now()})
	probe.MustEnd(t, c)
	kit.Eventually(t, "the sweep is counted", func() bool { return counters.swept.Load() > 0 })
	if sweeps := counters.sweeps.Load() - before; sweeps < 2 && counters.missed.Load() == 0 {
		t.Error("the first sweep after the end has destroyed the socket")
	}
}
