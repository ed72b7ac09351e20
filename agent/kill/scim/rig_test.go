// SPDX-License-Identifier: Apache-2.0

//go:build linux

package scim

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout/fanouttest"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/agent/kill/scim/directory"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/fakekill"
)

const issuer = "https://idp.example"

var (
	alice = session.Identity{Issuer: issuer, Subject: "00uA", Email: "alice@example.com"}
	bob   = session.Identity{Issuer: issuer, Subject: "00uB", Email: "bob@example.com"}
)

const (
	aliceJSON = `{"userName":"alice@example.com","externalId":"00uA","active":true}`
	off       = `{"op":"Replace","path":"active","value":"False"}`
	on        = `{"op":"replace","value":{"active":true}}`
)

func rename(to string) string { return `{"op":"Replace","path":"userName","value":"` + to + `"}` }

// node is a Provisioner with a real session table. Its sessions have no refresh tokens, so a check ends them.
type node struct {
	*Provisioner
	fakekill.NoRecords
	fakekill.Alone
	t       *testing.T
	table   *session.Table
	policy  []string // the groups in its policy
	cluster fanouttest.Cluster

	// Set these between requests.
	admitting, passed []string // groups that only let users in, and those that applications see
	other             *node    // the second node of its cluster, or nil: see link
	losesLocks        bool     // its cutoffs do not reach the other node
	unconfirmed       error
	askErr            error
	notReady          error

	mu    sync.Mutex
	trail []string
}

func newNode(t *testing.T, change ...func(*ProvisionerConfig)) *node {
	t.Helper()
	n, clock, log := &node{t: t}, hostclock.Clock{}, slog.New(slog.DiscardHandler)
	var err error
	if n.table, err = session.NewTable(session.TableConfig{Clock: clock}); err != nil {
		t.Fatal(err)
	}
	directory.Question[[]byte, []byte]().Handle(n.cluster.Add("other", "other"), n.askOther)
	n.link(nil)

	s, err := Open(Config{Table: n.table, Clock: clock,
		GroupUses: func() GroupUses { return n },
		Directory: directory.Config{Fanout: n.cluster.Add("self", "self"), Ready: n.Ready, Now: time.Now, Log: log,
			Clients: func() []string { return []string{"hr"} }}})
	if err != nil {
		t.Fatal(err)
	}
	c := ProvisionerConfig{Name: "hr", Issuer: issuer, UserName: meansName, Sessions: n, Log: log,
		Orders: fakekill.Executor(kill.Config{Table: n.table, Clock: clock, Raise: n.raiseAll, Members: n, Recorder: n})}
	for _, f := range change {
		f(&c)
	}
	n.Provisioner = s.Provisioner(c)
	return n
}

func bySubject(c *ProvisionerConfig) { c.ExternalID = meansSubject }

func newPair(t *testing.T) (a, b *node) {
	a, b = newNode(t), newNode(t)
	a.link(b)
	b.link(a)
	return a, b
}

// link gives the node another member, or with nil one that is down.
func (n *node) link(other *node) {
	n.other = other
	if other == nil {
		n.cluster.SetState("other", roster.Down)
	} else {
		n.cluster.SetState("other", roster.Alive)
	}
}

func (n *node) Ready() error { return n.notReady }

func (n *node) askOther(_ context.Context, _ roster.ID, request []byte) ([]byte, error) {
	if n.askErr != nil {
		return nil, n.askErr
	}
	return n.other.Answer(request)
}

func (n *node) Answer(request []byte) ([]byte, error) {
	return n.answer(n.t.Context(), "other", request)
}

func (n *node) raiseAll(w session.Cutoff) error {
	if n.other != nil && !n.losesLocks {
		_, _, _ = n.other.table.Raise(w) // the same error follows
	}
	_, _, err := n.table.Raise(w)
	return err
}

func (n *node) KilledNodes(context.Context, api.KillRequest, api.KillResult, session.Instant, []string) []api.KilledNode {
	if n.unconfirmed != nil {
		return []api.KilledNode{{Name: "other", State: api.KillSilent}}
	}
	return nil
}

func (n *node) LockOrdered(action string, l api.Lock, _ api.KillResult, by api.Caller, _ string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.trail = append(n.trail, action+" "+l.Target()+" by "+by.Name)
	return nil
}

func (n *node) End(_ context.Context, m session.Match, end session.End) (int, error) {
	var ids []session.ID
	for _, e := range n.table.Select(session.Selector{All: true}, false) {
		if m.Matches(&e.Session) {
			ids = append(ids, e.Session.ID)
		}
	}
	_, err := n.table.EndAll(ids, end)
	return len(ids), errors.Join(m.Check(), err)
}

func (n *node) Groups() ([]string, bool)  { return slices.Concat(n.policy, n.admitting), false }
func (n *node) ExcludingGroups() []string { return slices.Clone(n.policy) }
func (n *node) PassedGroups() []string    { return n.passed }

// Reconsider acts as if no session had a refresh token.
func (n *node) Reconsider(ctx context.Context, who session.Recheck) (int, error) {
	if who.Harmless {
		return 0, nil
	}
	return n.End(ctx, who.Match, session.End{Reason: session.ReasonUnvalidated, At: time.Now()})
}

func (n *node) create(user session.Identity) (session.Session, error) {
	var key session.Key
	id := session.NewID()
	copy(key[:], id[:])
	return n.table.Create(session.Session{Key: key, Identity: user}, time.Hour)
}

// signIn returns a function that reports whether the new session lives.
func (n *node) signIn(user session.Identity, groups ...string) (lives func() bool) {
	n.t.Helper()
	user.Groups = groups
	s, err := n.create(user)
	if err != nil {
		n.t.Fatalf("%+v cannot sign in: %v", user, err)
	}
	return func() bool { return len(n.table.Select(session.Selector{ID: s.ID.String()}, false)) == 1 }
}

func (n *node) lockedOut(user session.Identity) {
	n.t.Helper()
	if _, err := n.create(user); !errors.As(err, new(*session.LockedError)) {
		n.t.Fatalf("%+v is not locked out: %v", user, err)
	}
}

func named(user session.Identity, email string) session.Identity {
	user.Email = email
	return user
}

func (n *node) send(method, path, body string) *httptest.ResponseRecorder {
	r, w := httptest.NewRequest(method, api.PathSCIM+n.Name+"/"+path, strings.NewReader(body)), httptest.NewRecorder()
	r.Header.Set("Content-Type", contentType)
	n.ServeHTTP(w, r)
	return w
}

// must sends a request, checks the status, and returns the answer.
func (n *node) must(status int, method, path, body string) (answer object) {
	n.t.Helper()
	w := n.send(method, path, body)
	if w.Code != status || w.Code != 204 && json.Unmarshal(w.Body.Bytes(), &answer) != nil {
		n.t.Fatalf("%s %s %.200s: %d %s; want %d", method, path, body, w.Code, w.Body, status)
	}
	return answer
}

// post creates a resource and returns its path.
func (n *node) post(kind, body string) string {
	n.t.Helper()
	return kind + "/" + n.must(201, "POST", kind, body)["id"].(string)
}

func patchOf(ops ...string) string { return `{"Operations":[` + strings.Join(ops, ",") + `]}` }

func (n *node) patch(path string, ops ...string) object {
	n.t.Helper()
	return n.must(200, "PATCH", path, patchOf(ops...))
}

// search returns the paths of the resources that a filter finds.
func (n *node) search(kind, filter string) (paths []string) {
	n.t.Helper()
	for _, r := range n.must(200, "GET", kind+"?filter="+url.QueryEscape(filter), "")["Resources"].([]any) {
		paths = append(paths, kind+"/"+r.(object)["id"].(string))
	}
	return paths
}
