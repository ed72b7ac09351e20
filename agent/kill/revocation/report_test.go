// SPDX-License-Identifier: Apache-2.0

package revocation

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/fakekill"
)

// newerNode has a session that this node does not know until it has asked what a kill has ended.
type newerNode struct {
	fakekill.Alone
	table  *session.Table
	record session.Record
	proved []session.ID
}

func (n *newerNode) FindSessions(_ context.Context, req api.KillRequest, _ session.End, _ int) ([]session.ID, []string) {
	if !req.Empty() {
		return nil, nil
	}
	go n.table.Merge([]session.Record{n.record})
	return []session.ID{n.record.ID}, nil
}

func (n *newerNode) KilledNodes(_ context.Context, _ api.KillRequest, here api.KillResult, _ session.Instant,
	_ []string) []api.KilledNode {
	n.proved = here.Sessions
	return nil
}

func TestReportHasSessionsThatOnlyAnotherNodeKnew(t *testing.T) {
	k, other := newKiller(t), newKiller(t)
	s, err := other.signIn(frank)
	if err != nil {
		t.Fatal(err)
	}
	node := &newerNode{table: k.Table, record: other.Table.Records([]session.ID{s.ID})[0]}
	k.Members = node
	res := k.mustKill(t, api.KillRequest{Subject: frank.Email}, frank)
	if len(res.Sessions) != 2 || !slices.Contains(node.proved, s.ID) || k.Table.IsSignedIn(frank.Issuer, frank.Subject) {
		t.Errorf("reported %v, proved %v; %d live", res.Sessions, node.proved, k.Table.Count())
	}
}

func TestOrdersSpareTheFormerOwnerOfAnAddress(t *testing.T) {
	renamed, heir := frank, session.Identity{Issuer: frank.Issuer, Subject: "heir", Email: frank.Email}
	renamed.Email = "new@example.org"
	nameless := session.Identity{Issuer: heir.Issuer, Subject: heir.Subject}
	for _, lock := range []bool{false, true} {
		k := newKiller(t)
		res := k.mustKill(t, api.KillRequest{Subject: frank.Email, Lock: lock}, frank, renamed, heir, nameless)
		if len(res.Sessions) != 2 || len(k.Table.SessionsOf(frank.Issuer, frank.Subject)) != 2 {
			t.Errorf("lock %t: %d sessions have ended, and %d live", lock, len(res.Sessions), k.Table.Count())
		}
		if len(res.Spared) != 1 || res.Spared[0].Subject != frank.Subject {
			t.Errorf("lock %t: spared %+v", lock, res.Spared)
		}
		unknown := session.Identity{Issuer: frank.Issuer, Subject: "unknown", Email: frank.Email}
		needs := k.Table.Reauthentication(unknown, "", []string{session.AfterKill})
		if needs.Since.IsZero() || (k.Table.CheckLocks(unknown) != nil) != lock {
			t.Errorf("lock %t: the order does not hold the name: %+v", lock, needs)
		}
	}
}

func TestTheLockInAHintSparesTheSameSubjectAtAnotherProvider(t *testing.T) {
	k, stranger := newKiller(t), session.Identity{Issuer: "https://other.example", Subject: frank.Subject}
	k.Settings.Load().Sessions.Reauthenticate = &[]string{}
	k.mustKill(t, api.KillRequest{Subject: frank.Email}, frank, stranger)
	res := k.mustKill(t, api.KillRequest{Subject: frank.Email}) // he is signed out
	if len(res.ComeBack) != 1 {
		t.Fatalf("%+v", res)
	}
	k.mustKill(t, api.KillRequest{Session: res.ComeBack[0].Session.Short(), Lock: true})
	if k.Table.CheckLocks(frank) == nil || k.Table.CheckLocks(stranger) != nil {
		t.Errorf("%+v", k.Locks())
	}
}

// passingCluster passes a node over, and notes the cutoffs that its last proof has covered.
type passingCluster struct {
	fakekill.Alone
	table  *session.Table
	proved []session.Cutoff
}

func (c *passingCluster) KilledNodes(context.Context, api.KillRequest, api.KillResult, session.Instant,
	[]string) []api.KilledNode {
	c.proved = c.table.Cutoffs()
	return []api.KilledNode{{Name: "silent", State: api.KillPassed}}
}

func TestKillByIDProvesTheEndOfExtensionsForAPassedNode(t *testing.T) {
	k := newKiller(t)
	s, err := k.signIn(frank)
	if err != nil {
		t.Fatal(err)
	}
	cluster := &passingCluster{table: k.Table}
	k.Members = cluster
	k.mustKill(t, api.KillRequest{Session: s.ID.Short()})
	want, _ := k.Table.ExtensionsCutoff(s.ID)
	if !slices.ContainsFunc(cluster.proved, func(w session.Cutoff) bool { return w.Issuer == want.Issuer }) {
		t.Errorf("the proof has covered only %+v", cluster.proved)
	}
}

// A node that is cut off may have extended the session before it timed out here.
func TestOrderByIDCoversTheExtensionsOfAnEndedSession(t *testing.T) {
	for name, order := range map[string]func(*killer, session.ID) error{
		"kill": func(k *killer, id session.ID) error {
			_, err := k.Kill(t.Context(), api.KillRequest{Session: id.Short()}, api.Caller{})
			return err
		},
		"webhook": func(k *killer, id session.ID) error {
			_, err := k.Revoker.End(t.Context(), session.Match{ID: id}, session.End{Reason: session.ReasonKilled})
			return err
		},
	} {
		k := newKiller(t)
		k.Members = &passingCluster{table: k.Table}
		s, err := k.signIn(frank)
		k.Table.EndNow([]session.ID{s.ID}, session.End{Reason: session.ReasonIdle})
		err = errors.Join(err, order(k, s.ID))
		if _, ok := k.Table.ExtensionsCutoff(s.ID); err != nil || !ok {
			t.Errorf("%s: there is no cutoff: %v", name, err)
		}
	}
}
