// SPDX-License-Identifier: Apache-2.0

//go:build wine

package wine

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// strangerGetsIn reports whether Redis answers a program of this host. Wine has only one user, so a program outside
// of it stands for another one.
func strangerGetsIn(t *testing.T, address string) bool {
	t.Helper()
	out, _ := exec.Command(peers.Find(t, "redis-cli"), "-u", "redis://"+address, "ping").CombinedOutput()
	return strings.Contains(string(out), "PONG")
}

func (u *user) checkPrivate(t *testing.T, address string) {
	t.Helper()
	u.expect(t, 0, "+PONG", ping, address)
	if strangerGetsIn(t, address) {
		t.Errorf("%s serves a stranger", address)
	}
}

// owners checks who can use a port.
func (u *user) owners(t *testing.T) {
	u.down(t)
	out := u.expect(t, 0, "SERVICE", program, "up")
	port := regexp.MustCompile(`vault +(\S+)`).FindStringSubmatch(out)
	if port == nil {
		t.Fatal("vault has no port")
	}
	u.checkPrivate(t, port[1])
	harness.WaitText(t, "--allow-other-users", u.upLog)
	u.down(t)
	u.upForAll(t)

	out = u.expect(t, 0, "+PONG", program, "connect", "vault", "--", ping, "{host}:{port}")
	if strings.Contains(out, "all users") {
		t.Error("a private port is called shared")
	}

	shared := u.start(t, program, "connect", "vault", "--allow-other-users")
	if !strangerGetsIn(t, shared.listener(t)) {
		t.Error("--allow-other-users keeps others out")
	}
}

// listener waits for the port of `curfew connect`, and returns its address.
func (p process) listener(t *testing.T) string {
	t.Helper()
	harness.WaitText(t, "Ctrl-C", p.Output)
	return regexp.MustCompile(`is at (\S+);`).FindStringSubmatch(p.Output())[1]
}

// addresses runs the commands that `curfew addresses` prints: one during a session, and one after its end.
func (u *user) addresses(t *testing.T) {
	steps := u.expect(t, 1, "vault.internal", program, "addresses", "--install")
	commands := regexp.MustCompile(`(?m)^curfew (.+)$`).FindAllStringSubmatch(steps, -1)
	if len(commands) != 2 {
		t.Fatalf("%d commands, want 2", len(commands))
	}
	run := func(arguments string) string {
		return u.start(t, append([]string{program}, strings.Fields(arguments)...)...).listener(t)
	}

	early := run(commands[0][1])
	u.checkPrivate(t, early)

	u.expect(t, 0, "signed out", program, "logout")
	late := run(commands[1][1])
	u.expect(t, 0, "curfew login", ping, early)
	u.expect(t, 0, "curfew login", ping, late)

	u.login(t)
	u.checkPrivate(t, early)
	u.checkPrivate(t, late)
}
