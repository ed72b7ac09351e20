// SPDX-License-Identifier: Apache-2.0

package verdict

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
)

// mustMatch compares the whole result of Screen with an expression.
func mustMatch(t *testing.T, res harness.Result, code int, want string) {
	t.Helper()
	if res.Code != code || !regexp.MustCompile(`\A`+want+`\n\z`).MatchString(res.Stdout) {
		t.Errorf("want status %d and %q, got %d:\n%s", code, want, res.Code, res.Stdout)
	}
}

func TestTheAnswerOfThreeNodes(t *testing.T) {
	t.Parallel()
	s := startSite(t, harness.ClusterConfig{Nodes: 3})
	alice := s.signIn(t, "alice")
	for _, n := range s.Nodes {
		alice.connect(t, n)
	}

	mustMatch(t, s.front.Screen(t, "kill", "--subject", "alice"), 0, `SESSION .*\n(\w+ +alice +echo .*\n){3}`+
		`not visible to Curfew and may still be running: operations started in echo; see .*\n`+
		`warning: alice can sign in again with a new token; .*\n`+
		`Access terminated for alice: 1 session and 3 connections ended on 3 nodes in [\d.]+ m?s, with 1 warning\.`)

	// The first answer could have lacked the service, as after kill --local.
	mustMatch(t, s.front.Screen(t, "kill", "--subject", "alice"), 0, `.* started in echo; .*\nAccess terminated for alice: no live sessions.*`)

	// Only the node that has the connection knows its service.
	bob := s.signIn(t, "bob")
	bob.connect(t, s.back)
	bob.noteConnection(t, s.back)
	mustMatch(t, s.front.Screen(t, "kill", "--connection", bob.connection), 0,
		`SESSION .*\n.*\n.* started in echo; .*\n1 connection ended for bob on `+s.back.Name+` in .*\. The session is still live\.`)

	if out := s.front.MustCurfew(t, "kill", "--subject", "bob").Stdout; strings.Contains(out, "echo") {
		t.Errorf("no connection was cut, but the kill names a service:\n%s", out)
	}

	// The tile of the dashboard has these, although only one of their connections was on this node.
	harness.Eventually(t, "the last kills", func() error {
		if status, err := s.front.Control.Status(t.Context()); len(status.Kills) != 3 {
			return fmt.Errorf("%+v, %v", status.Kills, err)
		}
		return nil
	})

	kit.Check(t, netfault.Cut(s.Net, 1))
	silent := s.front.Curfew(t, "kill", "--subject", "bob", "--wait", "1s")
	if silent.Code != 3 || strings.Contains(silent.Stdout+silent.Stderr, "running statements") {
		t.Errorf("a node has not answered: %+v", silent)
	}
}

func TestASessionThatWasCreatedForThePersonGoesOn(t *testing.T) {
	t.Parallel()
	s := startSite(t, harness.ClusterConfig{Nodes: 2})
	s.signIn(t, "alice")

	own := kit.Must(s.front.Control.Sessions(t.Context(), "alice", false))(t)
	created, _ := s.front.CreateSession(t, "alice", time.Hour)

	const failed = `error: Access may not be fully terminated for alice: a session created by or for the user is still live; .*`
	mustMatch(t, s.front.Screen(t, "kill", "--lock", own[0].ID.String()), 3, `locked .*\n1 session ended .*\n`+
		`warning: root created a session for alice, .*: curfew kill `+created.ID.Short()+`\n`+failed)

	// Her own session has ended now.
	mustMatch(t, s.front.Screen(t, "kill", "--lock", own[0].ID.String()), 3, `locked .*\nwarning: .*\n`+failed)
	mustMatch(t, s.front.Screen(t, "kill", own[0].ID.String()), 0, `warning: root created .*\nThat session .*`)
}

func TestTheAdvisedRepeat(t *testing.T) {
	t.Parallel()
	s := startSite(t, harness.ClusterConfig{Nodes: 3, Services: shop})
	s.startDatabase(t)
	s.signIn(t, "alice").beginStatement(t)

	first := s.front.Curfew(t, "kill", "--subject", "alice")
	advice := regexp.MustCompile(`error: Access may not be fully terminated for alice: 1 statement may still be running on ` + s.back.Name +
		`.* run the kill again: curfew (.*)\n\z`).FindStringSubmatch(first.Stderr)
	serverID := regexp.MustCompile(`server ID (\d+)`).FindStringSubmatch(first.Stdout)
	if first.Code != 3 || advice == nil || serverID == nil {
		t.Fatalf("%+v", first)
	}

	kit.Must(s.database.ExecContext(t.Context(), "KILL QUERY "+serverID[1]))(t)

	var repeat harness.Result
	harness.Eventually(t, "the end of the statement", func() error {
		repeat = s.front.Screen(t, strings.Fields(advice[1])...)
		if repeat.Code == 3 {
			return fmt.Errorf("%+v", repeat)
		}
		return nil
	})

	const finished = `(?:warning: 1 statement finished without being canceled .*\n)?` // its end can fall into the repeat
	const committed = `.*\. A statement that finished on its own may have committed\.`
	mustMatch(t, repeat, 0, finished+`Access terminated for alice: no live sessions or running statements`+committed)

	session := strings.Fields(strings.Split(first.Stdout, "\n")[1])[0]
	mustMatch(t, s.front.Screen(t, "kill", session), 0, finished+`That session had already ended, and no statements are running`+committed)

	mustMatch(t, s.front.Screen(t, "kill", "--subject", "nobody"), 1, `error: no live session matches\nhint: .*`)
}
