// SPDX-License-Identifier: Apache-2.0

//go:build linux

package scim

import (
	"encoding/json"
	"net/url"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/kill/scim/directory"
)

// says reports whether a body has a word, in any letter case and with any escapes.
func says(body []byte, word string) bool {
	var plain any
	if json.Unmarshal(body, &plain) != nil {
		return true
	}
	text, _ := json.Marshal(plain)
	return strings.Contains(strings.ToLower(string(text)+string(body)), word)
}

// FuzzBody checks that only a body with the right word changes the state of a user, and that the limits hold.
func FuzzBody(f *testing.F) {
	for _, seed := range []string{aliceJSON, patchOf(off), patchOf(on, rename("a")), patchOf(addAlice), `[]`, "\xff",
		patchOf(`{"op":"remove","path":"members[value eq \"a\" or value eq \"b\"]"}`),
		patchOf(`{"op":"add","path":"emails[type eq \"work\"].value","value":"a"}`),
		`{"displayName":"g","name":{"givenName":"a"},"emails":[{"value":"a"}],"members":[{"value":"x"}]}`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		for _, parse := range []func([]byte) (*userChange, error){parseUser, parseUserPatch} {
			c, err := parse(body)
			if err != nil {
				continue
			}
			r := c.apply(directory.Record{})
			if c.activates && (c.deactivates || !says(body, "true")) || c.deactivates && !says(body, "false") ||
				!isName(r.Name) || !isName(r.ExternalID) || len(r.Profile.Emails) > directory.MaxEmails {
				t.Fatalf("%q is %+v", body, c)
			}
		}
		for _, parse := range []func([]byte) (*groupChange, error){parseGroup, parseGroupPatch} {
			if c, err := parse(body); err == nil && (!isName(c.name) || !isName(c.externalID)) {
				t.Fatalf("%q is %+v", body, c)
			}
		}
	})
}

// FuzzFilter checks that a look-up by an index finds what a pass over all users finds.
func FuzzFilter(f *testing.F) {
	for _, seed := range []string{`userName eq "a"`, ` externalId EQ "a\"b" `, `emails[type eq "work"].value eq "x"`,
		`userName eq "\ud800"`, `not (a pr) or (userName eq "b" and id eq "c")`, `a eq -1.5e3`,
		`externalId eq "00uA"`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		n := newNode(t)
		n.post("Users", `{"userName":"a","externalId":"00uA","emails":[{"type":"work","value":"x"}]}`)
		parsePath(text)
		parsed, _, _, err := parseQuery("filter=" + url.QueryEscape(text))
		if err != nil {
			return
		}
		matches := parsed.matches(n.valuesOf(n.records.All("hr", directory.User)[0]))
		if found := n.search("Users", text); matches != (len(found) == 1) && parsed.allowed("id") == nil {
			t.Fatalf("%q matches: %v, and finds %q", text, matches, found)
		}
	})
}

// FuzzID checks that an ID has only one encoding, and only valid names.
func FuzzID(f *testing.F) {
	for _, seed := range []string{aliceID, encodeID("dba"), encodeID("a", "b", "", "2"), "W10", "", "W251bGxd"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, id string) {
		kinds := 0
		for _, kind := range []directory.Kind{directory.User, directory.Group} {
			r, ok := recordIn(directory.Key{Kind: kind, ID: id})
			found := false
			for n := 1; ok && n <= maxNamesakes; n++ {
				found = found || idOf(&r, n) == id
			}
			if ok {
				if kinds++; !found || kinds > 1 || !isName(r.Name) {
					t.Fatalf("%q is %+v", id, r)
				}
			}
		}
	})
}

// FuzzAnswer checks that no message of another node makes a lock or lifts one.
func FuzzAnswer(f *testing.F) {
	key := `"client":"hr","kind":"User","id":"` + aliceID + `"`
	for _, seed := range []string{`{"lifted":["a"]}`, `{"matters":{"names":["a"]}}`, `{"digest":"hr"}`,
		`{"get":{` + key + `}}`,
		`{"pull":{"client":"hr","bucket":3,"except":[1]}}`,
		`{"put":{` + key + `,"name":"x","version":9223372036854775807}}`,
		`{"put":{` + key + `,"name":"x","version":5,"former":[{"attribute":"subject","value":"s"}]}}`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, request []byte) {
		n := newNode(t)
		n.patch(n.post("Users", aliceJSON), off)
		if _, _ = n.Answer(request); len(n.table.Locks()) != 1 {
			t.Fatalf("after %q: %+v", request, n.table.Locks())
		}
		n.lockedOut(alice)
	})
}
