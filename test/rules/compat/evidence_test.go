// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// startWithStatement starts a site that lists a statement of the user "batch". Its server neither answers nor closes.
func startWithStatement(t *testing.T, c harness.Config) *site {
	server := kit.Must(net.Listen("tcp", "127.0.0.1:0"))(t)
	begun := make(chan struct{}, 1)
	peers.Serve(t, server, func(conn net.Conn) {
		if _, err := conn.Read(make([]byte, 1)); err == nil && len(begun) == 0 {
			begun <- struct{}{}
		}
		<-t.Context().Done()
	})

	c.Services += fmt.Sprintf("  - {name: busy, protocol: redis, upstream: %q, allow: 'true'}\n", server.Addr())
	s := startSite(t, c)
	_, files := s.CreateSession(t, "batch", time.Hour)
	conn := s.Dial(t, files, "busy")
	defer conn.Close()

	kit.Must(io.WriteString(conn, "*3\r\n$4\r\nEVAL\r\n$4\r\nslow\r\n$1\r\n0\r\n"))(t)
	kit.Eventually(t, "the statement", func() bool { return len(begun) > 0 })
	listedStatement(t, s.Agent)
	return s
}

// listedStatement kills the user "batch", and returns the statement that the report must have.
func listedStatement(t *testing.T, a *harness.Agent) any {
	t.Helper()
	kill, result := a.KillJSON(t, "--subject", "batch")
	if result.Code != 3 || len(kill.Running) != 1 {
		t.Fatalf("want one statement that may still run: %+v", result)
	}
	return asJSON(t, kill.Running[0])
}

func lastDrill(t *testing.T, a *harness.Agent) any {
	t.Helper()
	last := kit.Must(a.Control.Status(t.Context()))(t).Drill
	if last == nil {
		t.Fatal("the agent knows of no drill")
	}
	return asJSON(t, last)
}

// recordEvidence returns a directory with the state of an agent, and with how it has listed its statement and drill.
func (r release) recordEvidence(t *testing.T) string {
	s := startWithStatement(t, harness.Config{Program: r.program(t)})
	s.MustCurfew(t, "drill")

	dir := t.TempDir()
	listed := map[string]any{"statement.json": listedStatement(t, s.Agent), "drill.json": lastDrill(t, s.Agent)}
	for name, value := range listed {
		kit.Check(t, os.WriteFile(filepath.Join(dir, name), kit.Must(json.Marshal(value))(t), 0o600))
	}

	s.Stop(t)
	kit.Must(tool(s.Dir, "cp", "-r", "state", "state.mark", dir))(t)
	return dir
}

func TestStoredStatementAndDrill(t *testing.T) {
	each(t, sinceFifth, func(t *testing.T, r release) {
		sample := filepath.Join(r.sample(t), "evidence")

		// A statement expires after an hour, so the copy gets a new end.
		file := kit.Must(filepath.Glob(filepath.Join(sample, "state", "statements", "*.json")))(t)[0]
		until := fmt.Sprintf(`"until":%q`, time.Now().Add(time.Hour).Format(time.RFC3339))
		renewed := regexp.MustCompile(`"until":"[^"]+"`).ReplaceAllString(kit.ReadFile(t, file), until)
		kit.WriteFile(t, file, renewed)

		a := harness.Start(t, harness.Config{Services: serviceYAML("other", "127.0.0.1:9")})
		restartWithState(t, a, sample)

		keeps(t, "statement", readJSON(t, sample, "statement.json"), listedStatement(t, a), "node", "why", "until")
		keeps(t, "drill", readJSON(t, sample, "drill.json"), lastDrill(t, a))
	})
}

func TestUpgradeInPlaceWithAStatementADeadlineAndADrill(t *testing.T) {
	kit.Long(t)
	each(t, live, func(t *testing.T, r release) {
		program, replace := installed(t, r.program(t))
		const never = "2999-01-01T00:00:00Z"
		s := startWithStatement(t, harness.Config{Program: program, Services: fmt.Sprintf(
			"  - {name: office, upstream: %q, allow: 'now < timestamp(%q)'}\n", peers.StartEcho(t), never)})
		s.MustCurfew(t, "drill")
		statement := listedStatement(t, s.Agent)
		drill := lastDrill(t, s.Agent)

		// This end is near enough for the release to give it to the kernel.
		first := time.Now().Add(85 * time.Second).Format(time.RFC3339)
		s.Reconfigure(t, never, first)
		_, files := s.CreateSession(t, subject, time.Hour)
		office := s.Connect(t, files, "office")
		other := s.Connect(t, files, "echo")

		replace(harness.Binary(t))
		s.MustCurfew(t, "upgrade")

		probe.MustWork(t, office)
		keeps(t, "statement", statement, listedStatement(t, s.Agent), "why", "until")
		keeps(t, "drill", drill, lastDrill(t, s.Agent))

		// The new process moves the deadline of the old one's sockets.
		closing := time.Now().Add(time.Second)
		s.Reconfigure(t, first, closing.Format(time.RFC3339Nano))
		err := probe.MustEnd(t, office)
		kit.Check(t, contains(fmt.Sprint(err), "access denied"))
		if early := time.Until(closing); early > time.Millisecond {
			t.Errorf("the connection has ended %v too early", early)
		}
		probe.MustWork(t, other)
	})
}
