// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"errors"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/report/endtext"
	"github.com/curfew-proxy/curfew/internal/session"
)

const withProd = `"prod" in grants`

func (r *timeRig) give(s session.Session, name string, length time.Duration) session.TimedGrant {
	g := session.TimedGrant{ID: session.NewID().String()[:12], Name: name, User: s.Identity,
		Given: session.End{Reason: "granted", At: r.Wall()}, Until: r.Wall().Add(length)}
	r.raise(g.Cutoff(session.Origin{}, r.Boot(), nil), g.User)
	return g
}

func (r *timeRig) revoke(g session.TimedGrant) {
	end := session.End{Reason: session.ReasonGrantRevoked, Message: "done", At: r.Wall()}
	r.raise(g.Revocation(session.Origin{}, r.Boot(), end), g.User)
}

func (r *timeRig) raise(w session.Cutoff, holder session.Identity) {
	_, _, err := r.Table.Raise(w)
	r.must(err)
	r.ReviewGrants(r.t.Context(), holder)
}

func TestGrantsMoveTheDeadline(t *testing.T) {
	inSimulatedTime(t, func(r *timeRig) {
		r.reload(Rule{Allow: withProd})
		alice := r.signIn("alice")
		r.give(alice, "prod", 100*time.Second)
		c := r.connect(alice)
		r.hasDeadline(c, 100*time.Second, session.ErrTimeOver)

		second := r.give(alice, "prod", time.Hour)
		if end := c.End(); end.At != 0 {
			t.Errorf("after a second grant, the connection ends at %v", end.At)
		}

		r.revoke(second)
		r.hasDeadline(c, 100*time.Second, session.ErrTimeOver)
	})
}

func TestRevocationEndsOnlyWhatNeedsTheGrant(t *testing.T) {
	inSimulatedTime(t, func(r *timeRig) {
		r.reload(Rule{Allow: `request.path == "/" || "staff" in identity.groups || ` + withProd})
		alice := r.signIn("alice")
		bob := r.signIn("bob", "staff")
		grants := []session.TimedGrant{r.give(alice, "prod", time.Hour), r.give(bob, "prod", time.Hour)}

		socket, page, ofBob := r.connect(alice), r.connect(alice), r.connect(bob)
		r.request(alice, socket, "/ws", true)
		r.request(bob, ofBob, "/ws", true)
		stream, _ := r.request(alice, page, "/events", false)
		r.sleepUntil(time.Second)
		racing := r.authorize(alice)
		for _, g := range grants {
			r.revoke(g)
		}

		for _, why := range []error{socket.End().Why, *stream.ended.Load()} {
			if got := endtext.Of("app", session.ReasonOf(why), why).Message; got != "your grant for app was revoked: done" {
				t.Errorf("the user reads %q", got)
			}
		}
		if !r.Stale(racing) {
			t.Error("a connection that was being set up needs no new decision")
		}
		r.isOpen(page, time.Minute, true)
		r.isOpen(ofBob, time.Minute, true)
	})
}

func TestReviewReadsTheGrantsOnce(t *testing.T) {
	inSimulatedTime(t, func(r *timeRig) {
		r.reload(Rule{Allow: withProd})
		alice := r.signIn("alice")
		r.give(alice, "prod", time.Minute)
		c := r.connect(alice)

		r.rules.Load().grantsOf = func(*session.Identity) []session.TimedGrant {
			t.Error("an evaluation asks the table")
			return nil
		}
		r.ReviewGrants(t.Context(), alice.Identity)
		r.hasDeadline(c, time.Minute, session.ErrTimeOver)
	})
}

func TestRefusalNamesTheGrantThatHelps(t *testing.T) {
	for allow, want := range map[string]string{
		withProd: "prod",
		`"eng" in identity.groups && ` + withProd:                  "",
		`"undeclared" in grants`:                                   "",
		`"held" in grants && ` + withProd:                          "prod",
		`"app" in grants && ` + withProd:                           "prod", // the next refusal names the other
		`service.name in grants`:                                   "app",
		`sets.intersects(grants, ["undeclared", "app"])`:           "app",
		`now - identity.auth_time < duration("1s") && ` + withProd: "prod",
		`now - identity.auth_time < duration("1s") || ` + withProd: "", // an extension is enough
	} {
		inSimulatedTime(t, func(r *timeRig) {
			r.agent.offered = []api.GrantNeed{{Name: "held"}, {Name: "prod"}, {Name: "app"}}
			r.reload(Rule{Allow: allow})
			alice := r.signIn("alice")
			r.give(alice, "held", time.Hour)
			r.sleepUntil(time.Minute)

			_, err := r.Authorize(alice, "app", netip.MustParseAddrPort("10.0.0.1:1"))
			closed := new(endtext.ClosedError)
			errors.As(err, &closed)
			if err == nil || closed.Grant.Name != want {
				t.Errorf("%s: %v, want the grant %q", allow, err, want)
			}
		})
	}
}

func TestConnectionNamesOnlyTheGrantThatItNeeds(t *testing.T) {
	inSimulatedTime(t, func(r *timeRig) {
		r.reload(Rule{Allow: "true", Accounts: []AccountRule{{"reader", "true"}, {"owner", withProd}}})
		alice := r.signIn("alice")
		r.give(alice, "prod", time.Minute)
		r.give(alice, "other", 2*time.Hour)
		longest := r.give(alice, "prod", time.Hour)

		if got := r.GrantsBehind(r.connect(alice, "reader")); got != nil {
			t.Errorf("standing access names %q", got)
		}
		if got := r.GrantsBehind(r.connect(alice, "owner")); !slices.Equal(got, []string{"prod (" + longest.ID + ")"}) {
			t.Errorf("the account names %q, want %s", got, longest.ID)
		}
	})
}

func TestGiversAreNoAdministrators(t *testing.T) {
	inSimulatedTime(t, func(r *timeRig) {
		p := Policy{Givers: []AdminRule{{`"dba" in identity.groups`, []string{"prod"}}},
			Takers: []AdminRule{{`"oncall" in identity.groups || ` + withProd, []string{"prod"}}}}
		use, err := r.Prepare(p)
		r.must(err)
		use()
		bob := r.signIn("bob", "dba")
		r.give(bob, "prod", time.Hour)

		give, take := r.GrantRights(bob, netip.AddrPort{})
		if roles := r.Roles(bob, netip.AddrPort{}); !slices.Equal(give, []string{"prod"}) || take != nil || roles != nil {
			t.Errorf("may give %q and take %q, with the roles %q", give, take, roles)
		}
		if groups, _ := p.Groups(); !slices.Equal(groups, []string{"dba", "oncall"}) {
			t.Errorf("the policy depends on the groups %q", groups)
		}
	})
}

func TestOnlyRequestsThatNeedAGrantAreRecorded(t *testing.T) {
	inSimulatedTime(t, func(r *timeRig) {
		r.reload(Rule{Allow: `request.path == "/" || "staff" in identity.groups || ` + withProd})
		alice := r.signIn("alice")
		bob := r.signIn("bob", "staff")
		ofAlice, ofBob := r.connect(alice), r.connect(bob)
		g := r.give(alice, "prod", time.Hour)
		r.give(alice, "other", time.Hour)
		r.give(bob, "prod", time.Hour)

		for _, path := range []string{"/", "/admin"} {
			r.request(alice, ofAlice, path, false)
			r.request(bob, ofBob, path, false)
		}
		if want := []string{"alice", "/admin", "prod (" + g.ID + ")"}; !slices.Equal(r.agent.granted, want) {
			t.Errorf("recorded %q, want %q", r.agent.granted, want)
		}
	})
}

func TestNextEndForRequests(t *testing.T) {
	const forWriting = `request.method == "GET" || ` + withProd

	now := time.Now()
	prod := func(left time.Duration) session.TimedGrant {
		return session.TimedGrant{Name: "prod", Until: now.Add(left)}
	}
	soon := prod(time.Minute)

	for _, c := range []struct {
		name, rule string
		held       HeldGrants
		want       bool
	}{
		{"ends soon", forWriting, HeldGrants{soon}, true},
		{"ends late", forWriting, HeldGrants{prod(time.Hour)}, false},
		{"is extended", forWriting, HeldGrants{soon, prod(time.Hour)}, false},
		{"is not read", forWriting, HeldGrants{{Name: "other", Until: soon.Until}}, false},
		{"is not needed", forWriting + ` || identity.subject == "alice"`, HeldGrants{soon}, false},
		{"ends the connection", `request.method == "GET" && ` + withProd, HeldGrants{soon}, false},
	} {
		program, err := CompileWeb(c.rule)
		if err != nil {
			t.Fatal(err)
		}

		in := Input{Session: &session.Session{Identity: session.Identity{Subject: "alice"}}, Now: now, Grants: &c.held}
		if _, found := program.NextEndForRequests(in, now.Add(10*time.Minute)); found != c.want {
			t.Errorf("a grant that %s: %t", c.name, found)
		}
	}
}
