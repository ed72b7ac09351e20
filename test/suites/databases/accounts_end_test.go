// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"flag"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/opa"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

var outlive = flag.Bool("outlive", false, "let certificates expire before the kills of TestAccounts; it takes minutes")

// wantKillCancels kills the client's session during a write, after an event.
func wantKillCancels(t *testing.T, c *client, event func()) {
	t.Helper()
	if kill, res := killDuringWriteAfter(t, c, c.agent, event); res.Code != 0 || !kill.Verified {
		t.Errorf("kill: %+v", res)
	}
}

// testKillCancels has a service without cancel_as. With -outlive, the connection's certificate has expired by then.
// testRotationCutsNothing makes it useless sooner.
func testKillCancels(t *testing.T, f *accountFixture) {
	const lifetime = 2 * time.Minute
	wantKillCancels(t, f.agent.newStaff(t, cell{localPort, f.trusted}, dba).asking(owner), func() {
		if *outlive {
			time.Sleep(lifetime + 5*time.Second)
		}
	})
}

func testKillPassesAUselessCancelAs(t *testing.T, f *accountFixture) {
	s := f.trusted
	s.extra = fmt.Sprintf(", cancel_as: {user: %s, password_file: %q}", peers.Alice.User, peers.Alice.PasswordFile(t))
	a := f.startAgent(t, harness.Config{}, s)
	a.wantAdvice(t, "procedures", false) // curfew_cancel stops them
	wantKillCancels(t, a.newOwner(t, s), func() {})
}

func testLosingAnAccountEndsItsConnections(t *testing.T, f *accountFixture) {
	s := f.trusted
	a := f.startAgent(t, harness.Config{}, s)
	loser := a.newStaff(t, cell{ownPort, s}, dba).asking(owner)
	colleague := a.newStaff(t, cell{ownPort, s}, dba).asking(owner)
	reading := loser.asking(reader).stay(t)

	t.Run("by its rule", func(t *testing.T) {
		release := f.blockWrites(t)
		write := loser.beginWrite(t)
		colleague.open(t, f.write)
		f.waitAnswer(t, f.writers, "blocked_clients:2")
		s.accounts = fmt.Sprintf(`%s, {name: owner, allow: 'identity.subject == %q'}`, readerAccount, colleague.subject)
		a.reload(t, s)
		wantEndedByCurfew(t, write)
		f.waitAnswer(t, f.writers, "blocked_clients:1")
		release(1)
		reading.wantOpen(t)
		loser.wantRefusal(t, ownerForbidden)
	})
	t.Run("by its removal", func(t *testing.T) {
		release := f.blockWrites(t)
		write := colleague.beginWrite(t)
		s.accounts = readerAccount
		a.reload(t, s)
		wantEndedByCurfew(t, write)
		f.waitNoWriter(t)
		release(0)
		reading.wantOpen(t)
		colleague.wantAccount(t, reader) // the name is now unlisted
	})
}

// wantEndedByCurfew waits until a client exits, and checks that it has Curfew's explanation.
func wantEndedByCurfew(t *testing.T, p *program) {
	t.Helper()
	if out := p.finish(t); !strings.Contains(out, "curfew: ") {
		t.Errorf("the client prints no reason: %q", out)
	}
}

func testOPADecidesForEachAccount(t *testing.T, f *accountFixture) {
	const policy = `package curfew

default decision := {"allow": true}

decision := {"allow": false} if input.account == %q
`
	engine, s := opa.Start(t, fmt.Sprintf(policy, "nobody")), f.trusted
	token := filepath.Join(t.TempDir(), "token")
	writeFile(t, token, opa.Token)
	s.extra = fmt.Sprintf(", opa: {url: %s/curfew/decision, timeout: 10s, cache: 1s, token_file: %q, ca_file: %q}",
		engine.URL, token, engine.CA)
	c := f.startAgent(t, harness.Config{}, s).newStaff(t, cell{ownPort, s}, dba).asking(owner)
	reading, release := c.asking(reader).stay(t), f.blockWrites(t)
	write := c.beginWrite(t)
	engine.Policy(t, fmt.Sprintf(policy, owner))
	harness.WaitText(t, `you aren't allowed to use db as "owner"`, func() string { return c.whoAmI(t) })
	c.agent.reload(t, s) // asks about live connections again
	wantEndedByCurfew(t, write)
	f.waitNoWriter(t)
	release(0)
	reading.wantOpen(t)
}
