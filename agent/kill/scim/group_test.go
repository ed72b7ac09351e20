// SPDX-License-Identifier: Apache-2.0

//go:build linux

package scim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/internal/session"
)

const guid = "0f8fad5b-d9cb-469f-a165-70867728950e"

var (
	aliceID  = encodeID(alice.Email, "00uA")
	aliceRef = `[{"$ref":null,"value":"` + aliceID + `"}]`
	addAlice = `{"op":"Add","path":"members","value":` + aliceRef + `}`
)

func TestAnAdditionEndsNothingUnlessPolicyDependsOnIt(t *testing.T) {
	const temps, withID = `{"displayName":"temps"}`, `{"displayName":"temps","externalId":"` + guid + `"}`
	for name, tc := range map[string]struct {
		group, policy, has string
		ends               bool
	}{
		"policy names another group":    {temps, "dba", "dba", false},
		"policy names it":               {temps, "Temps", "dba", true},
		"by its path":                   {temps, "/staff/temps", "dba", true},
		"by its distinguished name":     {temps, "CN=temps,DC=example", "dba", true},
		"by its externalId":             {withID, guid, "dba", true},
		"by an unknown UUID":            {temps, guid, "dba", true},
		"another UUID":                  {withID, "1" + guid[1:], "dba", false},
		"the session has it already":    {temps, "temps", "temps", false},
		"it has the externalId already": {withID, guid, guid, false},
	} {
		for _, how := range []string{"PATCH", "PUT", "POST", "user"} {
			t.Run(name+" "+how, func(t *testing.T) {
				n := newNode(t)
				n.policy = []string{tc.policy}
				user, lives, other := n.post("Users", aliceJSON), n.signIn(alice, tc.has), n.signIn(bob)
				full := strings.Replace(tc.group, "}", `,"members":`+aliceRef+`}`, 1)
				switch how {
				case "POST":
					n.post("Groups", full)
				case "PUT":
					n.must(200, "PUT", n.post("Groups", tc.group), full)
				case "PATCH":
					n.patch(n.post("Groups", tc.group), addAlice)
				default:
					id := n.post("Groups", tc.group)[len("Groups/"):]
					n.patch(user, `{"op":"add","path":"groups","value":[{"value":"`+id+`"}]}`)
				}
				if lives() == tc.ends || !other() {
					t.Errorf("the session lives: %v, that of another: %v", lives(), other())
				}
			})
		}
	}
}

func TestOnlyAChangeThatCanTakeAccessAwayEndsASession(t *testing.T) {
	for name, tc := range map[string]struct {
		op, group   string
		has, passed []string
		ends        bool
	}{
		"joins a useful group":          {"add", "oncall", []string{"dba"}, nil, false},
		"joins an excluded group":       {"add", "temps", []string{"dba"}, nil, true},
		"leaves an unused group":        {"remove", "club", []string{"dba", "club"}, nil, false},
		"leaves one that tokens omit":   {"remove", "club", []string{"dba"}, nil, false},
		"leaves one that she never had": {"remove", "oncall", []string{"dba"}, nil, false},
		"leaves a used group":           {"remove", "dba", []string{"dba", "club"}, nil, true},
		"an application sees all":       {"remove", "club", []string{"dba", "club"}, []string{"*"}, true},
		"an application sees it":        {"remove", "club", []string{"dba", "club"}, []string{"x", "cl*"}, true},
		"an application sees others":    {"remove", "club", []string{"dba", "club"}, []string{"cl", "wiki-*"}, false},
		"it may be in tokens by an ID":  {"remove", "club", []string{"dba", "S-1-5-21"}, nil, true},
	} {
		for _, resource := range []string{"group", "user"} {
			n := newNode(t)
			n.policy = []string{"temps"}
			n.admitting = []string{"dba", "oncall", "S-1-5-21"}
			n.passed = tc.passed
			for _, group := range []string{"dba", "oncall", "temps", "club"} {
				n.post("Groups", `{"displayName":"`+group+`"}`)
			}
			user := n.post("Users", aliceJSON)
			lives := n.signIn(alice, tc.has...)

			if resource == "group" {
				n.patch("Groups/"+encodeID(tc.group), `{"op":"`+tc.op+`","path":"members","value":`+aliceRef+`}`)
			} else {
				n.patch(user, `{"op":"`+tc.op+`","path":"groups","value":[{"value":"`+encodeID(tc.group)+`"}]}`)
			}
			if lives() == tc.ends {
				t.Errorf("%s, by a change of the %s: the session lives: %v", name, resource, lives())
			}
		}
	}
}

func TestAGroupCanMatterElsewhere(t *testing.T) {
	lock := session.Lock{ID: "abc", Group: "temps", End: session.End{Reason: session.ReasonLocked, At: time.Now()}}
	for name, prepare := range map[string]func(a, b *node){
		"nowhere":          func(_, _ *node) {},
		"at another node":  func(_, b *node) { b.policy = []string{"temps"} },
		"at an older node": func(a, _ *node) { a.askErr = fanout.ErrUnknown },
		"at a silent node": func(a, _ *node) { a.askErr = errors.New("silent") },
		"for a lock":       func(a, _ *node) { a.Orders.Do(t.Context(), kill.Request{Locks: []session.Lock{lock}}) },
		"for any group":    func(a, _ *node) { a.cfg.GroupUses = func() GroupUses { return anyGroup{} } },
	} {
		a, b := newPair(t)
		group, lives := a.post("Groups", `{"displayName":"temps"}`), a.signIn(alice)
		prepare(a, b)
		if a.patch(group, addAlice); lives() != (name == "nowhere") {
			t.Errorf("%s: the session lives: %v", name, lives())
		}
	}
}

func TestARemovalTakesEffect(t *testing.T) {
	bobRef := `[{"value":"` + encodeID(bob.Email, "") + `"}]`
	for name, tc := range map[string]struct {
		method, body string
		all          bool
	}{
		"by a filter": {"PATCH", patchOf(`{"op":"remove","path":"members[value eq \"` + aliceID + `\"]"}`), false},
		"by its full name": {"PATCH",
			patchOf(`{"op":"remove","path":"` + schemaGroup + `:Members[Value EQ \"` + aliceID + `\"]"}`), false},
		"by a value":     {"PATCH", patchOf(`{"op":"Remove","path":"members","value":` + aliceRef + `}`), false},
		"by a new list":  {"PATCH", patchOf(`{"op":"replace","path":"members","value":` + bobRef + `}`), false},
		"by PUT":         {"PUT", `{"displayName":"renamed","members":` + bobRef + `}`, false},
		"of everybody":   {"PATCH", patchOf(`{"op":"remove","path":"members"}`), true},
		"with the group": {"DELETE", "", true},
	} {
		n := newNode(t)
		n.admitting = []string{"dba"}
		byName := session.Identity{Issuer: issuer, Subject: "00uA", UserName: alice.Email}
		hers, his := n.signIn(byName, "dba"), n.signIn(bob, "dba")
		stranger := n.signIn(session.Identity{Issuer: issuer, Subject: "c"})
		if w := n.send(tc.method, "Groups/"+encodeID("dba"), tc.body); w.Code >= 300 ||
			hers() || his() == tc.all || !stranger() {
			t.Errorf("%s: %d %s; sessions live: %v, %v, %v", name, w.Code, w.Body, hers(), his(), stranger())
		}
	}
}

func TestLifeOfAGroup(t *testing.T) {
	n := newNode(t)
	lives := n.signIn(alice, "dba")
	if found := n.search("Groups", `displayName eq "dba"`); len(found) > 0 {
		t.Errorf("found %q", found)
	}
	group := n.post("Groups", `{"displayName":"dba","members":[]}`)
	n.must(409, "POST", "Groups", `{"displayName":"dba"}`)
	n.patch(group, `{"op":"replace","value":{"id":"x","displayName":"sre"}}`)
	n.must(200, "PUT", group, `{"displayName":"sre"}`)
	if found := n.search("Groups", `displayName eq "sre"`); !slices.Equal(found, []string{group}) || !lives() {
		t.Errorf("found %q; the session lives: %v", found, lives())
	}
	for _, op := range []string{`{"op":"add","path":"members","value":["x"]}`, `{"op":"remove","path":"members[value"}`,
		`{"op":"add","path":"members","value":[{"value":1}]}`, `{"op":"add","path":"displayName","value":"a\nb"}`} {
		n.must(400, "PATCH", group, patchOf(op))
	}
	n.must(400, "POST", "Groups", `{"members":[]}`)
	n.must(404, "GET", "Groups/"+aliceID, "")
	n.must(204, "DELETE", group, "")
	n.must(404, "GET", group, "")
	n.must(200, "GET", n.post("Groups", `{"displayName":"sre"}`), "")
}

// counted counts the questions that a cluster would get.
type counted struct {
	Sessions
	questions int
}

func (c *counted) Reconsider(ctx context.Context, m session.Recheck) (int, error) {
	c.questions++
	return c.Sessions.Reconsider(ctx, m)
}

func TestARemovalFromALargeGroupTakesEffect(t *testing.T) {
	var others, removals []string
	for i := range 10_000 {
		ref := fmt.Sprintf(`{"value":%q}`, encodeID(fmt.Sprintf("user%d@example.com", i), ""))
		others = append(others, ref)
		removals = append(removals, `{"op":"remove","path":"members","value":[`+ref+`]}`)
	}
	removals = append(removals, `{"op":"remove","path":"members","value":`+aliceRef+`}`)

	for method, body := range map[string]string{
		"PATCH": patchOf(removals...),
		"PUT":   `{"displayName":"dba","members":[` + strings.Join(others, ",") + `]}`,
	} {
		n := newNode(t)
		n.policy = []string{"dba"}
		sessions := &counted{Sessions: n}
		n.Sessions = sessions
		lives := n.signIn(alice, "dba")

		n.must(200, method, "Groups/"+encodeID("dba"), body)
		if lives() || sessions.questions > maxUnseen+1 {
			t.Errorf("%s: the session lives: %v, after %d questions", method, lives(), sessions.questions)
		}
	}
}

func TestNoGroupNameStopsARemoval(t *testing.T) {
	for _, name := range []string{"Sales\u3000Tokyo", "no\u00a0break", "می\u200cروم"} {
		n := newNode(t)
		n.admitting = []string{name}
		lives := n.signIn(alice, name)
		group := n.post("Groups", `{"displayName":"`+name+`"}`)

		n.must(200, "PUT", group, `{"displayName":"`+name+`","members":[]}`)
		if lives() {
			t.Errorf("the session lives after its removal from %q", name)
		}
	}

	for _, name := range []string{`a\u0001b`, strings.Repeat("a", 600), ""} {
		n := newNode(t)
		n.admitting = []string{"dba"}
		lives := n.signIn(alice, "dba")

		answer := n.must(200, "PUT", n.post("Groups", `{"displayName":"dba"}`), `{"displayName":"`+name+`","members":[]}`)
		if lives() || answer["displayName"] != "dba" {
			t.Errorf("with the name %.10q, the session lives: %v; answer: %v", name, lives(), answer)
		}
	}
}

func TestADeactivationIgnoresSpacesAroundNames(t *testing.T) {
	for _, user := range []string{`{"userName":" alice@example.com\n"}`, `{"userName":"alice@example.com\u3000"}`,
		`{"userName":"other","externalId":"00uA "}`} {
		n := newNode(t, bySubject)
		hers := n.signIn(alice)
		his := n.signIn(bob)

		n.patch(n.post("Users", user), off)
		if hers() || !his() {
			t.Fatalf("%s: her session lives: %v, his: %v", user, hers(), his())
		}
		n.lockedOut(alice)
	}
}
