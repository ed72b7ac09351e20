// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/authz/opa"
	"github.com/curfew-proxy/curfew/internal/session"
)

func TestEngineGetsOneQuestionForEachInputAndPeriod(t *testing.T) {
	inSimulatedTime(t, func(r *timeRig) {
		const people, periods = 60, 3
		engine := usualEngine
		engine.Cache = 0
		r.reload(Rule{Allow: "true"}, engine)
		for i := range people {
			s := r.signIn(fmt.Sprint("user", i))
			for range 3 {
				r.connect(s)
			}
		}
		r.questions()

		r.sleepUntil(periods*engine.Revalidate.Every + time.Second/2)
		bySecond := map[int64]int{}
		for _, at := range r.questions() {
			bySecond[at.Unix()]++
		}
		counts := slices.Collect(maps.Values(bySecond))
		if len(counts) != periods*30 || slices.Min(counts) != people/30 || slices.Max(counts) != people/30 {
			r.t.Errorf("questions in each second: %v", counts)
		}
	})
}

func TestWhatEndsAnOpenConnection(t *testing.T) {
	reload := func(r *timeRig) { r.reload(Rule{Allow: "true"}, usualEngine) }
	recovers := func(r *timeRig) {
		r.questions()
		for len(r.questions()) == 0 {
			time.Sleep(time.Second)
		}
		time.Sleep(10 * time.Second)
		r.answer("true")
	}

	for name, c := range map[string]struct {
		result      string
		then        func(*timeRig)
		open, ended time.Duration // zero: not checked
	}{
		"no":                        {"false", nil, 0, 31 * time.Second},
		"no decision":               {undefined, nil, 0, 47 * time.Second},
		"no decision, and a reload": {undefined, reload, 0, time.Second},
		"no decision for a moment":  {undefined, recovers, grace + time.Minute, 0},
		"outage":                    {engineDown, nil, grace, grace + 31*time.Second},
		"short outage":              {engineDown, recovers, grace + time.Minute, 0},
		"outage, and a reload":      {engineDown, reload, grace, grace + 31*time.Second},
		"outage, and an extension":  {engineDown, func(r *timeRig) { r.signIn("alice", "dba") }, grace, grace + time.Minute},
		"outage, and other groups":  {engineDown, func(r *timeRig) { r.signIn("alice") }, 0, time.Second},
		"outage, and no engine":     {engineDown, func(r *timeRig) { r.reload(Rule{Allow: "true"}) }, grace + time.Minute, 0},
		"null for an end":           {`{"allow": true, "valid_until": null}`, nil, 0, 31 * time.Second},
		"an end in the past":        {`{"allow": true, "valid_until": "1999-01-01T00:00:00Z"}`, nil, 0, 31 * time.Second},
		"an end in the far future":  {`{"allow": true, "valid_until": "9999-01-01T00:00:00Z"}`, nil, 5 * time.Minute, 0},
	} {
		t.Run(name, func(t *testing.T) {
			inSimulatedTime(t, func(r *timeRig) {
				reload(r)
				conn := r.connect(r.signIn("alice", "dba"))
				time.Sleep(time.Millisecond)

				r.answer(c.result)
				if c.then != nil {
					c.then(r)
				}
				if c.open != 0 {
					r.isOpen(conn, c.open, true)
					if failure := r.EngineFailure("app"); (failure != nil) != (c.ended != 0) {
						r.t.Errorf("the reported failure: %v", failure)
					}
				}
				if c.ended != 0 {
					r.isOpen(conn, c.ended, false)
				}
			})
		})
	}
}

func TestEngineNamesAnEnd(t *testing.T) {
	inSimulatedTime(t, func(r *timeRig) {
		r.reload(Rule{Allow: "true", Accounts: []AccountRule{{"owner", "true"}}}, usualEngine)
		r.answer(validFor(10 * time.Second))
		alice := r.signIn("alice")
		c := r.connect(alice, "owner")
		r.hasDeadline(c, 10*time.Second, session.ErrTimeOver)

		r.sleepUntil(6 * time.Second)
		r.answer(validFor(594 * time.Second))
		r.sleepUntil(time.Minute)
		if end := r.EngineEnd(alice, "app"); end.Sub(r.began) != 10*time.Minute {
			r.t.Errorf("the user sees the end %v", end)
		}

		r.answer(engineDown) // the grace time does not lengthen it
		r.hasDeadline(c, 10*time.Minute, session.ErrTimeOver)
	})
}

func TestShortPermissionsThatAreRenewedCutNothing(t *testing.T) {
	inSimulatedTime(t, func(r *timeRig) {
		r.reload(Rule{Allow: "true"}, usualEngine)
		r.answerWith(func() string { return validFor(5 * time.Second) })
		alice := r.signIn("alice")
		r.authorize(alice) // fills the cache

		r.sleepUntil(4900 * time.Millisecond)
		r.isOpen(r.connect(alice), 5*time.Minute, true)
	})
}

func TestEngineIsAskedAgainAboutRequests(t *testing.T) {
	inSimulatedTime(t, func(r *timeRig) {
		engine := usualEngine
		engine.PerRequest = true
		r.reload(Rule{Allow: "true"}, engine)
		alice := r.signIn("alice")
		shared := r.connect(alice)
		websocket := r.connect(alice)
		_, ended := r.request(alice, shared, "/events", false)
		r.request(alice, websocket, "/live", true)

		r.isOpen(websocket, 5*time.Minute, true)
		r.answer("false")
		r.isOpen(websocket, 6*time.Minute, false)
		r.isOpen(shared, 6*time.Minute, true)
		if at := time.Duration(ended.Load()); at < 5*time.Minute {
			r.t.Errorf("the stream has ended at %v", at)
		}
	})
}

func TestAnUnreadableEndLetsNobodyIn(t *testing.T) {
	inSimulatedTime(t, func(r *timeRig) {
		r.reload(Rule{Allow: "true"}, usualEngine)
		for _, end := range []string{`"tomorrow"`, `"2030-01-01"`, `1893456000`, `""`, `"0001-01-01T00:00:00Z"`} {
			r.answer(`{"allow": true, "valid_until": ` + end + `}`)
			if _, err := r.Authorize(session.Session{}, "app", netip.AddrPort{}); !strings.Contains(fmt.Sprint(err), "3339") {
				r.t.Errorf("%s: %v", end, err)
			}
		}
	})
}

func TestAFailedQuestionIsRepeatedWithinTheGraceTime(t *testing.T) {
	for _, back := range []time.Duration{11 * time.Minute, 15*time.Minute - 4*time.Second} {
		inSimulatedTime(t, func(r *timeRig) {
			engine := usualEngine
			engine.Revalidate = opa.Revalidate{Every: 10 * time.Minute, Grace: 5 * time.Minute}
			r.reload(Rule{Allow: "true"}, engine)
			c := r.connect(r.signIn("alice"))

			r.answer(engineDown)
			r.sleepUntil(back)
			r.answer("true")
			r.isOpen(c, 30*time.Minute, true)
		})
	}
}

func TestASlowEnginePutsOffManyEnds(t *testing.T) {
	inSimulatedTime(t, func(r *timeRig) {
		engine := usualEngine
		engine.PerRequest = true
		r.reload(Rule{Allow: "true"}, engine)
		r.answer(validFor(10 * time.Second))

		alice := r.signIn("alice")
		var websockets []*session.Connection
		for i := range 40 {
			websockets = append(websockets, r.connect(alice))
			r.request(alice, websockets[i], fmt.Sprint("/", i), true)
		}

		r.answerWith(func() string {
			time.Sleep(400 * time.Millisecond)
			return "true"
		})
		for _, c := range websockets {
			r.isOpen(c, 15*time.Second, true)
		}
	})
}

func TestARefusalOutlastsAnUpgrade(t *testing.T) {
	inSimulatedTime(t, func(r *timeRig) {
		r.reload(Rule{Allow: "true"}, usualEngine)
		c := r.connect(r.signIn("alice"))
		r.answer("false")
		r.sleepUntil(time.Minute)

		if end, named := r.EngineEnds(c)[""]; !named || end.After(time.Now()) {
			r.t.Errorf("the next process gets the end %v", end)
		}
	})
}

// The engine is down during the upgrade.
func TestPermissionsOutlastAnUpgrade(t *testing.T) {
	for _, perRequest := range []bool{false, true} {
		inSimulatedTime(t, func(r *timeRig) {
			engine := usualEngine
			engine.PerRequest = perRequest
			r.reload(Rule{Allow: "true"}, engine)
			r.answer(validFor(10 * time.Minute))

			alice := r.signIn("alice")
			c := r.connect(alice)
			request, _ := r.request(alice, c, "/live", true)
			cut := r.connect(alice)
			cut.SetEnd(session.ConnectionEnd{At: r.Boot(), Why: errTimeOver})
			r.answer(engineDown)
			r.sleepUntil(time.Second)

			old := r.Authorizer
			r.Authorizer = NewAuthorizer(old.AuthorizerConfig)
			r.use(Rule{Allow: "true"}, engine)
			r.Adopt(c, old.EngineEnds(c))
			r.Adopt(cut, old.EngineEnds(cut))
			r.AdoptRequestUntil(&OpenRequest{Request: request.Request, Key: alice.Key, Service: "app", Source: c.Source,
				Upgrade: true}, request.EngineEnd())
			r.ReviewAll(r.t.Context())

			if left := c.End().At.Sub(r.Boot()); left+time.Since(r.began) != 10*time.Minute {
				r.t.Errorf("per request: %t: the connection ends in %v", perRequest, left)
			}
		})
	}
}
