// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"testing"
	"testing/synctest"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/confirm"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/trust/pki"
)

// Regression test: a stolen node let other nodes in, which stayed after its removal. Removed nodes
// could remove others.
func TestStolenNodeCanNeitherAdmitNorRemove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, 3)
		first, victim, thief := r.nodes[0], r.nodes[1], r.nodes[2]
		r.wait("all nodes to see each other", func() bool { return thief.engine.Majority().Reachable == 3 && first.engine.Majority().Reachable == 3 })
		attack := func(when string) {
			t.Helper()
			if _, err := thief.Token(t.Context(), api.TokenRequest{TTL: 1e9}, api.Caller{}); err == nil {
				t.Errorf("%s: it made a token", when)
			}
			if err := thief.Change(t.Context(), api.ClusterChange{Remove: string(victim.self())}, api.Caller{}); err == nil {
				t.Errorf("%s: it removed a node", when)
			}
			key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader) // never fails
			request, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
			if err != nil {
				t.Fatal(err)
			}
			body, _ := json.Marshal(map[string][]byte{"node": request}) // never fails
			if _, err := askSign.AskOne(t.Context(), thief.fanout, first.self(), body); err == nil {
				t.Errorf("%s: an accomplice got a certificate", when)
			}
			own, _ := x509.MarshalECPrivateKey(key) // never fails
			if _, err := askPromote.AskOne(t.Context(), thief.fanout, victim.self(), own); err == nil {
				t.Errorf("%s: it made an accomplice an authority", when)
			}
			forged, _ := json.Marshal([]pki.Removal{{Node: string(first.self()), Name: "node0", By: "node0", At: r.clock.Wall().Unix(), Signature: []byte("x")}}) // never fails
			if _, err := confirm.AskToRemove.AskOne(t.Context(), thief.fanout, victim.self(), forged); err == nil || victim.members.IsRemoved(first.self()) {
				t.Errorf("%s: it removed a node by a forged record", when)
			}
		}
		attack("before its removal")
		if err := first.Change(t.Context(), api.ClusterChange{Remove: string(thief.self())}, api.Caller{}); err != nil {
			t.Fatal(err)
		}
		attack("after its removal")
		if got := len(victim.members.All()); got != 2 {
			t.Errorf("%d members are left, want 2", got)
		}
	})
}

// Only authorities renew certificates: a node finds one among the members.
func TestRenewalFindsAnAuthority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, 3)
		other, member := r.nodes[1], r.nodes[2]
		r.wait("all nodes to see each other", func() bool { return member.engine.Majority().Reachable == 3 })
		if reply, err := member.AskAuthority(t.Context(), []byte("{}")); err != nil || string(reply) != "{}" {
			t.Errorf("%s, %v", reply, err)
		}
		if _, err := askSign.AskOne(t.Context(), member.fanout, other.self(), []byte("{}")); err == nil {
			t.Error("a member signs")
		}
		var nobody *Node
		if _, err := nobody.AskAuthority(t.Context(), nil); err == nil {
			t.Error("a node in no cluster found an authority")
		}
	})
}

// Data about old nodes is deleted, so the state stays small however many nodes join.
func TestOldNodesAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, 3)
		first, last := r.nodes[0], r.nodes[2]
		r.wait("all nodes to see each other", func() bool { return first.engine.Majority().Reachable == 3 })
		first.members.SetName("never came", "x")
		last.Leave()
		if err := last.Close(); err != nil {
			t.Fatal(err)
		}
		r.wait("the node to have left", func() bool {
			return first.members.Named(last.cfg.Name)[0].State == roster.Stopped
		})
		first.forgetGone()
		if got := len(first.missingFromAKill(t)); got != 1 {
			t.Errorf("a kill names %d nodes while the stopped one may have live sessions, want 1", got)
		}
		if first.members.NameOf("never came") == "x" {
			t.Error("the name of a node that never came is kept")
		}
	})
}

func TestStolenNodeCannotEndTheWarningAboutAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, 3)
		first, thief, out := r.nodes[0], r.nodes[1], r.nodes[2]
		r.wait("all nodes to answer", func() bool { return first.engine.Majority().Reachable == 3 })
		if _, err := first.Remove(t.Context(), api.ClusterChange{Remove: string(out.self())}); err != nil {
			t.Fatal(err)
		}

		for _, claim := range []string{string(out.self()), out.cfg.Name} {
			_, err := askStopped.AskOne(t.Context(), thief.fanout, first.self(), []byte(claim))
			if err == nil || len(first.RemovedMayServe()) != 1 {
				t.Fatalf("the authority believes that %s has stopped", claim)
			}
		}
	})
}
