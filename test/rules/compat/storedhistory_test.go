// SPDX-License-Identifier: Apache-2.0

package compat

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/statements"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// remoteSSH is never dialed. Its address is outside loopback, so no agent tracks processes for it.
const remoteSSH = "  - {name: %s, protocol: ssh, upstream: 'ssh.invalid:22', allow: 'true'}\n"

// setTimes sets a time in a JSON file, wherever it occurs.
func setTimes(t *testing.T, file, field string, at time.Time) {
	stamp := fmt.Sprintf("%q:%q", field, at.Format(time.RFC3339))
	changed := regexp.MustCompile(`"`+field+`":"[^"]+"`).ReplaceAllString(kit.ReadFile(t, file), stamp)
	kit.Check(t, os.WriteFile(file, []byte(changed), 0o600))
}

// recordHistory returns a directory with the state of an agent that lost an SSH service and gave up on a statement.
func (r release) recordHistory(t *testing.T) string {
	s := startWithStatement(t, harness.Config{Program: r.program(t), Services: fmt.Sprintf(remoteSSH, "former")})
	s.Reconfigure(t, "name: former", "name: shell")

	s.Stop(t)
	list := filepath.Join(s.State(), "statements")
	setTimes(t, kit.Must(filepath.Glob(filepath.Join(list, "*.json")))(t)[0], "until", time.Now())
	s.Run(t)
	kit.Eventually(t, "the note of the expired statement", func() bool {
		_, err := os.Stat(filepath.Join(list, "forgotten"))
		return err == nil
	})

	s.Stop(t)
	dir := t.TempDir()
	kit.Must(tool(s.Dir, "cp", "-r", "state", "state.mark", dir))(t)
	return dir
}

func TestStoredForgottenStatement(t *testing.T) {
	each(t, sinceEighth, func(t *testing.T, r release) {
		dir := filepath.Join(r.sample(t), "history", "state", "statements")
		setTimes(t, filepath.Join(dir, "forgotten"), "at", time.Now()) // a note lasts a week

		notes := statements.New(statements.Config{Dir: dir, Log: slog.Default()}).Forgotten()
		if len(notes) != 1 || notes[0].Subject != "batch" {
			t.Errorf("the notes are %+v", notes)
		}
	})
}

// An agent that can't read the history writes a new one, with a removal at its own start.
func TestStoredServiceHistory(t *testing.T) {
	each(t, sinceEighth, func(t *testing.T, r release) {
		const file = "service-history.json"
		sample := filepath.Join(r.sample(t), "history")
		a := harness.Start(t, harness.Config{Services: fmt.Sprintf(remoteSSH, "shell")})
		restartWithState(t, a, sample)
		a.MustCurfew(t, "reload")

		stored := readJSON(t, filepath.Join(sample, "state"), file)
		if stored.(map[string]any)["removed_at"] == nil {
			t.Fatalf("the sample has no removal: %v", stored)
		}
		keeps(t, "history", stored, readJSON(t, a.State(), file))
	})
}
