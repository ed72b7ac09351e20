// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/curfew-proxy/curfew/internal/util/wait"
	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// A login costs the server a process and a password check, which is far more than ending a backend. So the cancels that
// are under way at one server share a login, and their queries share round trips.

const (
	// maxLogins is how many connections may reach other servers behind the same address.
	maxLogins = 6
	// maxBatch limits the queries that are sent before their answers are read, so that they fit into the buffers.
	maxBatch = 32
)

var errRestarted = errors.New("the server restarted")

// loginRefusal is the error of a login that the server's settings do not allow.
type loginRefusal struct{ error }

func (r loginRefusal) Unwrap() error { return r.error }

// Logins has the proxy's own logins at one service. The zero value is ready, and safe for concurrent use.
type Logins struct {
	mu   sync.Mutex
	open map[loginKey]*sharedLogin
}

type loginKey struct {
	server                   string
	started                  int64
	database, user, password string
	pooled                   *wire.Backend // nothing tells the servers behind poolers apart, so their logins aren't shared
}

// sharedLogin is a login as the account of some backends, or as cancel_as.
type sharedLogin struct {
	key     loginKey
	backend wire.Backend  // of the first user
	users   int           // guarded by Logins.mu
	timeout time.Duration // for the login, and for each batch
	stop    func()

	server  wire.Conn // only run uses it
	queries chan *question
	ended   chan struct{} // closed when err is set
	err     error
}

// question is SQL of one user of a sharedLogin.
type question struct {
	sql     string
	columns int

	answered chan struct{} // closed when the rest is set
	sent     time.Time
	reply    reply
}

// use returns a login at the server of a backend. It does not wait for it. The caller must call release.
func (p *Logins) use(ctx context.Context, s wire.Server, a *wire.Account, b wire.Backend) *sharedLogin {
	key := loginKey{server: b.Server, started: b.Started, database: b.Database, user: a.Name, password: a.Password}
	if b.Pooled {
		key.pooled = &b
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	l := p.open[key]
	if l == nil || wait.IsClosed(l.ended) {
		l = startLogin(ctx, s, a, b)
		l.key = key
		if p.open == nil {
			p.open = map[loginKey]*sharedLogin{}
		}
		p.open[key] = l
	}
	l.users++
	return l
}

func (p *Logins) release(l *sharedLogin) {
	p.mu.Lock()
	defer p.mu.Unlock()

	l.users--
	if l.users > 0 {
		return
	}
	l.stop()
	if p.open[l.key] == l {
		delete(p.open, l.key)
	}
}

// startLogin takes only the timeout from its first user, who may leave before the others.
func startLogin(first context.Context, s wire.Server, a *wire.Account, b wire.Backend) *sharedLogin {
	deadline, _ := first.Deadline() // each cancel has one
	timeout := time.Until(deadline)
	ctx, stop := context.WithCancel(context.Background())
	l := &sharedLogin{backend: b, timeout: timeout, stop: stop,
		queries: make(chan *question, maxBatch), ended: make(chan struct{})}

	go func() {
		defer l.close()
		defer close(l.ended)

		opening, opened := context.WithTimeout(ctx, timeout)
		l.err = l.findServer(opening, s, a)
		opened()
		for l.err == nil {
			l.err = l.serveBatch(ctx)
		}
	}()
	return l
}

// findServer logs in until it meets the server of the backend.
func (l *sharedLogin) findServer(ctx context.Context, s wire.Server, a *wire.Account) error {
	b := &l.backend
	for range maxLogins {
		if err := l.open(ctx, s, a); err != nil || b.Pooled {
			return err
		}

		answer, err := ask(l.server, plainSettings+identityQuery, identityColumns)
		if err != nil || answer.err != nil {
			return cmp.Or(err, answer.err)
		}
		switch id := identityOf(answer.rows); {
		case id.started == b.Started:
			return nil
		case id.server == b.Server && id.started > b.LoggedIn:
			return errRestarted
		}

		defer logOut(l.server) // not sooner: a balancer that counts connections then chooses another server
		l.server = nil
	}
	return wire.ErrOtherServer
}

// open connects and logs in. The policy is that of the present configuration, which can be stricter than the backend's.
func (l *sharedLogin) open(ctx context.Context, s wire.Server, a *wire.Account) error {
	dial := func() (wire.Conn, error) { return s.Dial(ctx) }
	policy := policyFor(s, l.backend.TLS || l.backend.UncheckedTLS)

	server, err := dial()
	var unchecked *tls.ConnectionState
	if err == nil && policy.Prefer {
		server, unchecked, err = preferTLS(server, dial)
	}
	if err != nil {
		return err
	}
	l.server = server

	// logInAs knows nothing of unchecked TLS, so it sends no password in clear text there.
	m := startupFields{pgproto3.ProtocolVersion30, map[string]string{"database": l.backend.Database}}
	err = logInAs(a, m, server, policy.Checked != nil, io.Discard)

	if unread, _ := server.Peek(0); unchecked != nil && len(unread) > 0 && rulesReject(server) {
		plain, err := dial()
		if err != nil {
			return err
		}
		server.Close()
		l.server = plain
		return l.finishLogin(a, logInAs(a, m, plain, false, io.Discard))
	}
	return l.finishLogin(a, err)
}

// finishLogin takes the result of logInAs, and waits until the server is ready for queries.
func (l *sharedLogin) finishLogin(a *wire.Account, err error) error {
	if refused, ok := errors.AsType[*wire.AccountError](err); ok {
		// Without a fitting rule, no password was sent, and other databases may still take it.
		lacksRule := strings.Contains(refused.Message, "pg_hba.conf") || refused.BadMethod
		if a.Password != "" && !lacksRule {
			return fmt.Errorf("%w: %w", wire.ErrPassword, err)
		}
		return loginRefusal{err}
	}
	if err != nil {
		return err
	}

	login, err := readReply(l.server, true)
	if login.failure.Code == "42501" { // insufficient_privilege: no CONNECT
		return loginRefusal{a.Refused(login.failure.Message)}
	}
	return cmp.Or(err, login.err)
}

func (l *sharedLogin) close() {
	if l.server != nil {
		logOut(l.server)
	}
}

func logOut(server wire.Conn) {
	_ = send(server, &pgproto3.Terminate{}) // only for the server's log
	server.Close()
}

// serveBatch sends the queries that wait, in their order, and reads their answers.
func (l *sharedLogin) serveBatch(ctx context.Context) error {
	var batch []*question
	select {
	case q := <-l.queries:
		batch = append(batch, q)
	case <-ctx.Done():
		return ctx.Err()
	}
	for len(batch) < maxBatch && len(l.queries) > 0 {
		batch = append(batch, <-l.queries)
	}

	var messages bytes.Buffer
	for _, q := range batch {
		q.sent = time.Now()
		if err := send(&messages, &pgproto3.Query{String: plainSettings + q.sql}); err != nil {
			return err
		}
	}
	_ = l.server.SetDeadline(time.Now().Add(l.timeout)) // the write reports a closed socket
	if _, err := l.server.Write(messages.Bytes()); err != nil {
		return err
	}

	for _, q := range batch {
		var err error
		if q.reply, err = readRows(l.server, q.columns); err != nil {
			return err
		}
		close(q.answered)
	}
	return nil
}

// ask returns rows with so many columns, and when the query left.
func (l *sharedLogin) ask(ctx context.Context, sql string, columns int) (rows [][]string, sent time.Time, err error) {
	q := &question{sql: sql, columns: columns, answered: make(chan struct{})}
	for queue := l.queries; ; queue = nil {
		select {
		case queue <- q:
		case <-q.answered:
			return q.reply.rows, q.sent, q.reply.err
		case <-l.ended:
			if !wait.IsClosed(q.answered) {
				return nil, sent, l.err
			}
		case <-ctx.Done():
			return nil, sent, fmt.Errorf("the server didn't respond to the agent's login: %w", ctx.Err())
		}
	}
}
