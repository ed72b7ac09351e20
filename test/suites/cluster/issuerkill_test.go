// SPDX-License-Identifier: Apache-2.0

//go:build linux

package cluster

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// A kill with an issuer and a subject ends one user's connections on all nodes. It spares the namesakes. A kill of
// the subject alone ends that subject at each issuer, and names the users who only have it as another name.
func TestKillWithAnIssuerSparesNamesakes(t *testing.T) {
	t.Parallel()
	const name = "alice@example.com"
	o := newOffice(t, harness.ClusterConfig{Nodes: 3})
	killer := o.nodes[1]
	id, alice := o.signInWithClaims(t, o.nodes[0], map[string]any{"sub": name})
	doomed := o.openAll(t, alice, 0)
	namesakes := map[string]harness.Credentials{}
	_, namesakes["the same address"] = o.signInWithClaims(t, o.nodes[1], map[string]any{"sub": "u1", "email": name})
	_, namesakes["the same user name"] = o.signInWithClaims(t, o.nodes[2],
		map[string]any{"sub": "u2", "preferred_username": name})
	_, namesakes["the same subject"] = o.nodes[2].CreateSession(t, name, time.Hour) // its issuer is "control"
	spared := map[string][]*stream{}
	for what, creds := range namesakes {
		spared[what] = o.holdAll(t, creds)
	}

	k, err := killer.Control.Kill(t.Context(),
		api.KillRequest{Issuer: issuer, Subject: name, Timeout: api.Seconds(harness.Timeout)})
	kit.Check(t, api.ExceptVerdict(err))
	if !slices.Equal(k.Verdict.MayGoOn, []string{api.GoesOnInCreatedSession}) {
		t.Errorf("the verdict omits the session that was created under her name: %+v", k.Verdict)
	}
	if !slices.Equal(k.Sessions, []session.ID{id}) || !k.Verified || len(k.Nodes) != len(o.nodes) {
		t.Errorf("want only session %v, verified by all nodes: %+v", id, k)
	}
	for _, n := range k.Nodes {
		if n.State != api.KillAcknowledged || n.Destroyed+n.Gone != 1 || n.Left != 0 || !n.Verified {
			t.Errorf("want %s to verify the end of one connection: %+v", o.place(n.Name), n)
		}
	}
	for _, s := range doomed {
		s.mustEnd(t)
	}
	o.refused(t, alice)
	for what, creds := range namesakes {
		mustAnswer(t, "the user with "+what, spared[what])
		o.holdAll(t, creds) // new connections work, too
	}

	plain, res := killer.KillJSON(t, "--subject", name, "--wait", harness.Timeout.String())
	if res.Code != 0 || len(plain.Sessions) != 1 || strings.Count(res.Stderr, "was spared") != 2 {
		t.Errorf("without the issuer: want status 0, one end and two warnings: %+v", res)
	}
	o.refused(t, namesakes["the same subject"])
	mustAnswer(t, "the user with the same address", spared["the same address"])
}

// signInWithClaims signs a user in at a node with a token. It adds the issuer, the audience and the times to claims.
func (o *office) signInWithClaims(t *testing.T, n *node, claims map[string]any) (session.ID, harness.Credentials) {
	t.Helper()
	l := n.NewLaptop(t)
	return l.SignInWithToken(t, n.Gateway, o.key.Token(t, "", claims)).ID, l.Credentials(t)
}
