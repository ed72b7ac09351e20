// SPDX-License-Identifier: Apache-2.0

package mongodb

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/xdg-go/scram"
	"go.mongodb.org/mongo-driver/v2/x/bsonx/bsoncore"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
	"github.com/curfew-proxy/curfew/proxy/protocol/wiretest"
)

// States of an operation in $currentOp.
const (
	isQueued        = `"currentQueue": {"name": "execution"}`
	waitsToWrite    = `"waitingForLock": true, "locks": {"Global": "w", "Collection": "w"}`
	waitsToDrop     = `"waitingForLock": true, "locks": {"Global": "w", "Collection": "W"}`
	isRunning       = `"waitingForLock": false`
	isInTransaction = `"transaction": {"parameters": {"autocommit": false}}`
)

// fakeServer implements wire.Server and Queue. An operation has the ID of its connection.
type fakeServer struct {
	wire.Server // nil
	password    string
	forbidden   string // a command
	stubborn    bool   // operations survive killOp
	cancels     atomic.Int64

	mu         sync.Mutex
	operations map[uint32]string
	killed     []uint32
	logins     int
}

func (s *fakeServer) Len() int               { return int(s.cancels.Load()) }
func (*fakeServer) TLS() wire.TLSPolicy      { return wire.TLSPolicy{} }
func (*fakeServer) NoteKill()                {}
func (*fakeServer) Ended(time.Duration) bool { return false }

func (s *fakeServer) CancelAs(context.Context) (*wire.Account, error) {
	return &wire.Account{Name: "curfew", Password: s.password}, nil
}

func (s *fakeServer) Dial(context.Context) (wire.Conn, error) {
	client, _ := scram.SHA256.NewClient("curfew", "", "")
	server, err := scram.SHA256.NewServer(func(string) (scram.StoredCredentials, error) {
		return client.GetStoredCredentialsWithError(scram.KeyFactors{Salt: "salt", Iters: 4096})
	})
	return &fakeConn{server: s, login: server.NewConversation()}, err
}

type fakeConn struct {
	wiretest.Conn
	server *fakeServer
	login  *scram.ServerConversation
}

func (c *fakeConn) Write(p []byte) (int, error) {
	for m := message(p); len(m) > 0; m = m[m.size():] {
		c.In = append(c.In, msg(0, c.respond(string(m.command()), m.body())))
	}
	return len(p), nil
}

func (c *fakeConn) respond(command string, body bsoncore.Document) string {
	s := c.server
	s.mu.Lock()
	defer s.mu.Unlock()

	switch command {
	case s.forbidden:
		return `{"ok": 0, "code": 13, "errmsg": "not authorized on admin to execute command"}`
	case "saslStart", "saslContinue":
		if command == "saslStart" {
			s.logins++
		}
		_, proof := body.Lookup("payload").Binary()
		challenge, err := c.login.Step(string(proof))
		if err != nil {
			return `{"ok": 0, "code": 18}`
		}
		return fmt.Sprintf(`{"ok": 1, "payload": {"$binary": {"base64": %q, "subType": "00"}}}`,
			base64.StdEncoding.EncodeToString([]byte(challenge)))
	case "aggregate":
		var list []string
		for id, state := range s.operations {
			list = append(list, fmt.Sprintf(`{"connectionId": %d, "opid": %[1]d, "microsecs_running": %[1]d, %s}`, id, state))
		}
		return `{"ok": 1, "cursor": {"id": 0, "firstBatch": [` + strings.Join(list, ", ") + `]}}`
	case "killOp":
		id := uint32(numberAt(body, "op"))
		s.killed = append(s.killed, id)
		if !s.stubborn {
			delete(s.operations, id)
		}
	}
	return `{` + identity + `}`
}

// stopAll begins a cancel for each connection. They reach the Canceller one by one.
func (s *fakeServer) stopAll(t *testing.T, connections ...uint32) (errs []error) {
	canceller := NewCanceller(s)
	server, _ := serverOf(document(`{` + identity + `}`))
	errs = make([]error, len(connections))
	s.cancels.Store(int64(len(connections)))

	var all sync.WaitGroup
	for i, id := range connections {
		all.Go(func() {
			defer s.cancels.Add(-1)
			time.Sleep(time.Duration(i) * 20 * time.Millisecond)
			_, errs[i] = canceller.Stop(t.Context(), s, wire.Backend{ID: id, Server: server})
		})
	}
	all.Wait()

	if len(canceller.batches) > 0 {
		t.Error("the canceller kept a batch")
	}
	return errs
}

func TestWaitersAreKilledBeforeWhatTheyWaitFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeServer{operations: map[uint32]string{
			1: isInTransaction, 2: isRunning, 3: waitsToDrop, 4: waitsToDrop, 5: waitsToWrite, 6: isQueued, 9: isRunning}}

		err := errors.Join(s.stopAll(t, 1, 2, 4, 3, 5, 6, 7)...)
		if want := []uint32{6, 5, 3, 4, 2, 1}; err != nil || !slices.Equal(s.killed, want) || s.logins != 1 {
			t.Errorf("killed %v with %d logins, want %v with one: %v", s.killed, s.logins, want, err)
		}
	})
}

func TestAnotherNodeGetsTimeToKillItsWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeServer{operations: map[uint32]string{1: isInTransaction, 2: waitsToDrop}}
		began := time.Now()

		err := s.stopAll(t, 1)[0]
		if took := time.Since(began); err != nil || took < strangerTime || took > 2*strangerTime || !slices.Equal(s.killed, []uint32{1}) {
			t.Errorf("killed %v after %v: %v", s.killed, took, err)
		}
	})
}

func TestAnOperationThatStaysListedIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeServer{stubborn: true, operations: map[uint32]string{1: isRunning, 2: waitsToDrop}}

		errs := s.stopAll(t, 1, 2)
		if errs[0] != wire.ErrStillListed || errs[1] != wire.ErrStillListed || !slices.Equal(s.killed, []uint32{2, 1}) {
			t.Errorf("killed %v: %v", s.killed, errs)
		}
	})
}

func TestAWrongPasswordIsTriedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeServer{password: "wrong"}
		for _, err := range s.stopAll(t, 1, 2, 3) {
			if !errors.Is(err, wire.ErrPassword) || s.logins != 1 {
				t.Errorf("after %d logins: %v", s.logins, err)
			}
		}
	})
}

func TestAMissingPrivilegeIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for command, privilege := range map[string]string{"aggregate": "inprog", "killOp": "killop"} {
			s := &fakeServer{forbidden: command, operations: map[uint32]string{1: isRunning}}
			if err := s.stopAll(t, 1)[0]; err == nil || !strings.Contains(err.Error(), "lacks the "+privilege) {
				t.Errorf("%s: %v", command, err)
			}
		}
	})
}

// withoutLogin is the server of a service that lacks cancel_as.
type withoutLogin struct{ wire.Server }

func (withoutLogin) Unsent() bool                                    { return false }
func (withoutLogin) CancelAs(context.Context) (*wire.Account, error) { return nil, nil }

func TestAnIdleChangeStreamNeedsNoLogin(t *testing.T) {
	more := func(cursor int) string { return ">" + msg(0, fmt.Sprintf(`{"getMore": %d}`, cursor)) }
	batch := func(cursor int, documents string) string {
		return "<" + msg(0, fmt.Sprintf(`{"cursor": {"nextBatch": [%s], "id": %d}, "ok": 1}`, documents, cursor))
	}

	for name, tc := range map[string]struct {
		turns []string
		want  error
	}{
		"idle":           {greeted(more(5), batch(5, ""), more(5)), nil},
		"first getMore":  {greeted(more(5)), errNoAccount},
		"after a change": {greeted(more(5), batch(5, ""), more(5), batch(5, "{}"), more(5)), errNoAccount},
		"another cursor": {greeted(more(5), batch(5, ""), more(6)), errNoAccount}, // it could run $merge
		"closed cursor":  {greeted(more(5), batch(0, ""), more(0)), errNoAccount},
		"write":          {greeted(more(5), batch(5, ""), ">"+msg(0, `{"delete": "orders", "getMore": 5}`)), errNoAccount},
	} {
		_, cancel := play(7, tc.turns...).Running()
		if _, err := cancel(t.Context(), withoutLogin{}); err != tc.want {
			t.Errorf("%s: got %v, want %v", name, err, tc.want)
		}
	}
}

// FuzzListOperations checks that no response of a server causes a panic.
func FuzzListOperations(f *testing.F) {
	for _, state := range []string{isQueued, waitsToDrop, isInTransaction} {
		f.Add(msg(0, `{"ok": 1, "cursor": {"id": 0, "firstBatch": [{"connectionId": 1, "opid": 2, `+state+`}]}}`))
	}
	f.Fuzz(func(t *testing.T, response string) {
		server := &wiretest.Conn{In: []string{response}}
		list, _ := listOperations(server, []uint32{1})
		_ = killOperations(server, list) // the server has hung up
	})
}
