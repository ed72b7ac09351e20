// SPDX-License-Identifier: Apache-2.0

//go:build linux

package cluster

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// scim sends a request of the SCIM client, checks the status, and returns the answer.
func (n *node) scim(t *testing.T, want int, method, path, body string) (answer struct {
	ID        string
	Resources []struct {
		ID     string
		Active bool
	}
}) {
	t.Helper()
	status, text := n.Do(t, harness.Request{Method: method, Path: api.PathSCIM + "hr/" + path, Token: secret,
		ContentType: "application/scim+json", Body: body})
	if status != want || json.Unmarshal([]byte(text), &answer) != nil {
		t.Fatalf("%s %s at %s: %d %s; want %d\n%s", method, path, n.Name, status, text, want, n.Log())
	}
	return answer
}

func operation(op, path, value string) string {
	return fmt.Sprintf(`{"Operations":[{"op":%q,"path":%q,"value":%s}]}`, op, path, value)
}

// tryToken signs a user in with a new token, and returns the result.
func (o *office) tryToken(t *testing.T, n *node, user string) harness.Result {
	t.Helper()
	return n.NewLaptop(t).TryToken(t, n.Gateway, o.key.Token(t, user, nil))
}

func TestADeactivationHoldsOnAllNodesUntilReactivation(t *testing.T) {
	t.Parallel()
	o := newOffice(t, harness.ClusterConfig{Nodes: 3, Cluster: ", start_alone: true"}) // so orders wait for a stopped node
	first, second, away := o.nodes[0], o.nodes[1], o.nodes[2]
	lockedOut := func(when string) {
		t.Helper()
		for _, n := range o.nodes {
			if res := o.tryToken(t, n, "alice"); res.Code == 0 || !strings.Contains(res.Stderr, "deactivated") {
				t.Errorf("%s, at %s: %+v", when, o.place(n.Name), res)
			}
		}
	}
	alice := o.signIn(t, second, "alice")
	away.stop(t, first, second)
	id := first.scim(t, http.StatusCreated, "POST", "Users", `{"userName":"alice","externalId":"1"}`).ID
	second.scim(t, http.StatusOK, "PATCH", "Users/"+id, operation("replace", "userName", `"ann"`))
	first.scim(t, http.StatusServiceUnavailable, "PATCH", "Users/"+id, operation("replace", "active", "false"))
	away.Run(t)
	o.waitJoined(t)
	first.scim(t, http.StatusOK, "PATCH", "Users/"+id, operation("replace", "active", "false"))
	if res := alice("sessions"); res.Code == 0 || !strings.Contains(res.Stderr, "user deactivated") {
		t.Errorf("her session lives: %+v", res)
	}
	lockedOut("after the deactivation")
	if list := away.MustCurfew(t, "locks").Stdout; !strings.Contains(list, "scim/hr") {
		t.Errorf("locks:\n%s", list)
	}

	for _, n := range o.nodes {
		n.Stop(t)
	}
	for _, n := range o.nodes {
		n.Launch(t)
	}
	for _, n := range o.nodes {
		n.WaitReady(t)
	}
	o.waitJoined(t)
	lockedOut("after a restart of all nodes")
	found := away.scim(t, http.StatusOK, "GET", "Users?filter="+url.QueryEscape(`userName eq "ann"`), "").Resources
	if len(found) != 1 || found[0].ID != id || found[0].Active {
		t.Errorf("found %+v", found)
	}

	away.scim(t, http.StatusOK, "PATCH", "Users/"+id, operation("replace", "active", "true"))
	for _, n := range o.nodes {
		harness.Eventually(t, "alice to sign in", func() error { // with a token from after the second of the unlock
			if res := o.tryToken(t, n, "alice"); res.Code != 0 {
				return fmt.Errorf("%+v", res)
			}
			return nil
		})
	}
	for action, want := range map[string]string{"lock": "NOT CONFIRMED by " + away.Name, "unlock": "user reactivated"} {
		trail := second.MustCurfew(t, "audit", "--action", action, "-o", "json").Stdout
		if !strings.Contains(trail, "scim/hr") || !strings.Contains(trail, want) {
			t.Errorf("the audit trail lacks %q:\n%s", want, trail)
		}
	}
}

func TestJoiningAGroupEndsASessionOnlyIfPolicyNamesIt(t *testing.T) {
	t.Parallel()
	o := newOffice(t, harness.ClusterConfig{Nodes: 2, Allow: `!("temps" in identity.groups)`})
	first, alice := o.nodes[0], o.signIn(t, o.nodes[1], "alice")
	member := `[{"value":"` + first.scim(t, http.StatusCreated, "POST", "Users", `{"userName":"alice"}`).ID + `"}]`
	for _, group := range []string{"lunch", "temps"} {
		id := first.scim(t, http.StatusCreated, "POST", "Groups", `{"displayName":"`+group+`"}`).ID
		first.scim(t, http.StatusOK, "PATCH", "Groups/"+id, operation("add", "members", member))

		res := alice("sessions")
		hasEnded := strings.Contains(res.Stderr, "its claims changed")
		if hasEnded != (group == "temps") || hasEnded == (res.Code == 0) {
			t.Errorf("after she has joined %s: %+v", group, res)
		}
	}
}
