// SPDX-License-Identifier: Apache-2.0

package scim

import (
	"net/url"
	"strings"
	"testing"
)

func TestNoBadAttributeBlocksADeactivation(t *testing.T) {
	const inactive = `{"userName":"alice@example.com","active":false,`

	for name, c := range map[string]struct{ method, body string }{
		"Latin-1":             {"PUT", inactive + "\"displayName\":\"Ren\xe9e\"}"},
		"a raw line break":    {"PUT", inactive + "\"title\":\"one\ntwo\"}"},
		"an attribute twice":  {"PUT", inactive + `"title":"a","Title":"b"}`},
		"a bad address":       {"PUT", inactive + `"emails":[{"value":"a\ud800"}]}`},
		"a bad nested schema": {"PUT", inactive + `"` + schemaUser + `":17}`},
		"a byte order mark":   {"PUT", "\uFEFF" + inactive + `"title":""}`},
		"an unknown op":       {"PATCH", patchOf(`{"op":"move","path":"title"}`, off)},
		"a bad path":          {"PATCH", patchOf(off, `{"op":"add","path":17,"value":"a"}`)},
		"a bad value":         {"PATCH", patchOf(off, "{\"op\":\"add\",\"path\":\"title\",\"value\":\"\xff\"}")},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			user := n.post("Users", aliceJSON)
			lives := n.signIn(alice)

			n.must(200, c.method, user, c.body)
			if lives() {
				t.Error("the session is still live")
			}
			n.lockedOut(alice)
		})
	}
}

func TestADamagedOrBlankSelectorChangesNothing(t *testing.T) {
	n := newNode(t)
	user := n.post("Users", aliceJSON)
	n.policy = []string{"dba"}
	group := n.post("Groups", `{"displayName":"dba"}`)
	lives := n.signIn(alice, "dba")

	members := func(op, value string) string {
		return patchOf(`{"op":"` + op + `","path":"members","value":[{"value":` + value + `}]}`)
	}
	for _, c := range []struct{ method, path, body string }{
		{"POST", "Users", `{"userName":"a\ud800","active":false}`},
		{"POST", "Users", "{\"userName\":\"a\",\"externalId\":\"\xff\"}"},
		{"POST", "Users", `{"userName":" ","active":false}`},
		{"POST", "Users", `{"userName":"a","username":"alice@example.com","active":false}`},
		{"POST", "Users", `{"userName":"a","emails":[{"value":"ali\u0000ce@example.com"}],"active":false}`},
		{"POST", "Users", `{"userName":"a","emails":[{"value":"` + strings.Repeat("a", 300) + `"}]}`},
		{"POST", "Groups", `{"displayName":"a\udc00"}`},
		{"PATCH", user, patchOf(rename(`a\ud800`))},
		{"PATCH", user, patchOf(off) + `] anything`},
		{"PATCH", group, members("replace", `null`)},
		{"PATCH", group, members("remove", `" "`)},
		{"PATCH", group, members("replace", `"a\ud800"`)},
		{"PATCH", group, patchOf(`{"op":"remove","path":"members[value eq \"\\ud800\"]"}`)},
		{"GET", "Users?filter=" + url.QueryEscape("userName eq \"\xff\""), ""},
		{"GET", "Users?filter=&filter=" + url.QueryEscape(`userName eq "a"`), ""},
	} {
		n.must(400, c.method, c.path, c.body)
	}
	if !lives() || len(n.table.Locks()) > 0 || len(n.search("Users", "")) != 1 {
		t.Error("a refused request had an effect")
	}

	// A blank member doesn't hold up the removal of another.
	n.patch(group, `{"op":"remove","path":"members","value":[{"value":null},{"value":"`+aliceID+`"}]}`)
	if lives() {
		t.Error("the removed member wasn't checked again")
	}
}
