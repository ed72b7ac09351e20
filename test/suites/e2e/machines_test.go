// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// login --watch reads a renewed token file, as a kubelet writes it, and the connection lives beyond the end of the first token. The
// first token is then useless to a thief. Without a renewal the connection ends with the token.
func TestRenewedTokenKeepsConnections(t *testing.T) {
	t.Parallel()
	issuer := harness.NewIssuer(t)
	r := newRig(t, issuer.YAML())
	shortToken := func(subject string) (token string, ends time.Time) {
		ends = time.Now().Add(12 * time.Second).Truncate(time.Second)
		return issuer.Token(t, subject, map[string]any{"exp": ends.Unix()}), ends
	}

	left := r.NewLaptop(t)
	only, _ := shortToken("left")
	left.SignInWithToken(t, r.Gateway, only)
	alone := mustConnect(t, r.addr, left.Credentials(t))

	m := &machine{rig: r, Laptop: r.NewLaptop(t)}
	first, ends := shortToken("renewed")
	m.put(t, first)
	sessions := m.watch(t)
	m.wait(t, sessions, 1)
	open := mustConnect(t, r.addr, m.Credentials(t))

	m.put(t, issuer.Token(t, "renewed", nil))
	m.wait(t, sessions, 2)

	stolen := r.NewLaptop(t).TryToken(t, r.Gateway, first)
	hasExpired := time.Now().After(ends) // on a slow computer
	if stolen.Code <= 0 || !hasExpired && !strings.Contains(stolen.Stderr, "used with another client key") {
		t.Errorf("the first token, with another key: %+v", stolen)
	}

	for over := ends.Add(2 * time.Second); time.Now().Before(over); time.Sleep(50 * time.Millisecond) {
		if err := probe.Echo(open); err != nil {
			t.Fatalf("%v before the first token ends: %v", time.Until(ends), err)
		}
	}
	mustAbort(t, alone)
	probe.MustWork(t, open)
}

// machine is a program that signs in with a token file.
type machine struct {
	*harness.Laptop
	rig *rig
}

func (m *machine) file() string { return filepath.Join(m.Home, "token") }

// put replaces the token file atomically.
func (m *machine) put(t *testing.T, token string) {
	t.Helper()
	kit.WriteFile(t, m.file()+".new", token)
	kit.Check(t, os.Rename(m.file()+".new", m.file()))
}

// watch runs login --watch until the test ends. It returns the output, which has one line per session.
func (m *machine) watch(t *testing.T) *output {
	t.Helper()
	out := &output{}
	cmd := m.Command(t, "login", "--accept-new", "--watch", "-o", "json", "--token-file", m.file(), m.rig.Gateway)
	cmd.Cancel = nil // the command must end in order
	cmd.Stdout, cmd.Stderr = out, os.Stderr
	kit.Check(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		if err := cmd.Wait(); err != nil {
			t.Errorf("login --watch: %v", err)
		}
	})
	return out
}

func (m *machine) wait(t *testing.T, out *output, sessions int) {
	t.Helper()
	harness.Eventually(t, fmt.Sprintf("session %d", sessions), func() error {
		if have := strings.Count(out.String(), "\n"); have < sessions {
			return fmt.Errorf("%d so far", have)
		}
		return nil
	})
}

// output collects the output of a program. It is safe for concurrent use.
type output struct {
	mu  sync.Mutex // guards buf
	buf bytes.Buffer
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.buf.Write(p)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.buf.String()
}
