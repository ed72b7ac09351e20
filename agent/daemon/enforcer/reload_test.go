// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"errors"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/test/kit"
)

// reloadRig is a rig whose settings the test changes, and that keeps the results of reloads.
type reloadRig struct {
	*rig
	content atomic.Value // string
	results chan ReloadResult
}

func newReloadRig(t *testing.T, change ...func(*Config)) *reloadRig {
	r := &reloadRig{results: make(chan ReloadResult, 8)}
	r.content.Store("first")
	r.rig = newRig(t, append(change, func(c *Config) {
		c.Load = func() (Settings, error) {
			content := r.content.Load().(string)
			if content == "broken" {
				return Settings{}, errors.New("line 1: broken")
			}
			return testSettings(content), nil
		}
		c.OnReload = func(result ReloadResult) { r.results <- result }
	})...)
	return r
}

func (r *reloadRig) reload(content string) ReloadResult {
	r.t.Helper()
	r.content.Store(content)
	r.super.Reload()
	select {
	case result := <-r.results:
		return result
	case <-time.After(20 * time.Second):
		r.t.Fatal("no result of the reload")
		panic("not reached")
	}
}

// restart ends the proxy process and returns what the next one was started with.
func (r *reloadRig) restart() string {
	r.t.Helper()
	signalTo(r.t, r.ask(order{Do: "look"}).PID, unix.SIGKILL)
	return r.ask(order{Do: "look"}).Started
}

func TestReloadReportsWhatTheProxyAnswers(t *testing.T) {
	t.Parallel()
	r := newReloadRig(t)
	if got := r.reload("second"); got.Err != nil || got.Note != "as you like" || got.Began <= 0 {
		t.Errorf("accepted: %+v", got)
	}
	if got := r.ask(order{Do: "look"}).Settings; got != "second" {
		t.Errorf("the proxy uses %q", got)
	}
	if got := r.reload("broken"); got.Err == nil || got.Err.Error() != "line 1: broken" {
		t.Errorf("broken: %+v", got)
	}
	r.ask(order{Do: "refuse"})
	if got := r.reload("third"); got.Err == nil || got.Err.Error() != "not this one" {
		t.Errorf("refused: %+v", got)
	}
	if got := r.ask(order{Do: "look"}); got.Settings != "second" || got.Reloads != 2 {
		t.Errorf("after all: %+v", got)
	}
}

// A new proxy process must not get settings that the last one has refused.
func TestNextProxyStartsWithTheLastAcceptedSettings(t *testing.T) {
	t.Parallel()
	r := newReloadRig(t)
	r.reload("second")
	r.ask(order{Do: "refuse"})
	r.reload("third")
	if got := r.restart(); got != "second" {
		t.Errorf("started with %q, want the settings that were accepted last", got)
	}
}

func TestReloadThatIsNotAnsweredFails(t *testing.T) {
	t.Parallel()
	r := newReloadRig(t, func(c *Config) { c.ReloadTimeout = 500 * time.Millisecond })
	r.ask(order{Do: "silent"})
	if got := r.reload("second"); got.Err == nil || !strings.Contains(got.Err.Error(), "didn't respond") {
		t.Errorf("%+v", got)
	}
	if got := r.restart(); got != "first" {
		t.Errorf("started with %q", got)
	}
}

func TestReloadFailsIfTheProxyEnds(t *testing.T) {
	t.Parallel()
	r := newReloadRig(t)
	r.ask(order{Do: "silent"})
	pid := r.ask(order{Do: "look"}).PID
	r.content.Store("second")
	r.super.Reload()
	kit.Eventually(t, "the proxy has the settings", func() bool { return r.ask(order{Do: "look"}).Reloads == 1 })
	signalTo(t, pid, unix.SIGKILL)
	if got := <-r.results; got.Err == nil || !strings.Contains(got.Err.Error(), "exited before") {
		t.Errorf("%+v", got)
	}
}

// A process with a descriptor of the settings cannot change them.
func TestSettingsFileCannotBeChanged(t *testing.T) {
	f, err := (&Settings{Content: []byte("allow: false")}).file()
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for what, err := range map[string]error{
		"write":    func() error { _, err := f.WriteAt([]byte("x"), 0); return err }(),
		"truncate": f.Truncate(0),
		"grow":     f.Truncate(1 << 20),
		"map":      func() error { _, err := unix.Mmap(int(f.Fd()), 0, 1, unix.PROT_WRITE, unix.MAP_SHARED); return err }(),
		"unseal":   func() error { _, err := unix.FcntlInt(f.Fd(), unix.F_ADD_SEALS, 0); return err }(),
	} {
		if !errors.Is(err, os.ErrPermission) {
			t.Errorf("%s: %v, want %v", what, err, os.ErrPermission)
		}
	}
}
