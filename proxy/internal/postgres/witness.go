// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/curfew-proxy/curfew/proxy/internal/wire"
)

// Each account may list and end its own backends, but many people share an account. So a backend is ended only if it is
// surely the one of the connection, or of its ended session. A statement is over when no backend could be running it.
//
// The role of cancel_as does the same for other roles. It needs pg_signal_backend to end a backend, and
// pg_read_all_stats for the times and states that tell it from another person's.

const (
	// witnessName is the application_name of the proxy's own logins.
	witnessName = "curfew_cancel"
	// plainSettings undoes the defaults that a user of the account can have given it.
	plainSettings = "SET LOCAL statement_timeout = 0; SET LOCAL ROLE NONE; SET LOCAL search_path = pg_catalog, pg_temp; "
	// maxLogins is how many connections may reach other servers behind the same address.
	maxLogins = 6
	// maxTravel is how long a statement may take through a pooler that has a free backend.
	maxTravel = 250 * time.Millisecond
)

var (
	errUnsure     = errors.New("the server runs a statement of this account that could be this one, or another person's")
	errNoStats    = errors.New("the role of cancel_as cannot see the backend: grant it pg_read_all_stats or pg_monitor")
	errNoCancelAs = errors.New("the service no longer has cancel_as")
)

// loginRefusal is the error of a login that the server's settings do not allow.
type loginRefusal struct{ error }

func (r loginRefusal) Unwrap() error { return r.error }

// witness is a login of the proxy's own, as the account of a backend or as cancel_as.
type witness struct {
	server      wire.Conn
	backend     wire.Backend
	sessionOver bool
}

// endBackend ends the backend of a connection, and waits until the server no longer lists it.
func endBackend(ctx context.Context, s wire.Server, b wire.Backend) (stopped int, err error) {
	if b.Until.IsZero() {
		b.Until = time.Now()
	}

	if b.User != "" {
		stopped, err = endBackendAs(ctx, s.CancelAs, s, b)
		hasSeenIt := err == wire.ErrStillListed || err == errUnsure
		if err == nil || hasSeenIt || !b.Login {
			return stopped, err
		}
	}

	stopped, asAccount := endBackendAs(ctx, s.Account, s, b)
	if err != nil && asAccount != nil {
		return stopped, fmt.Errorf("%w; %w", err, asAccount)
	}
	return stopped, asAccount
}

func endBackendAs(ctx context.Context, account func(context.Context) (*wire.Account, error), s wire.Server,
	b wire.Backend) (stopped int, err error) {
	a, err := account(ctx)
	if a == nil || err != nil {
		return 0, cmp.Or(err, errNoCancelAs)
	}
	a.Holder = witnessName

	for range maxLogins {
		w := &witness{backend: b, sessionOver: s.SessionOver()}
		defer w.close() // not sooner: a balancer that counts connections then chooses another server

		if err := w.open(ctx, s, a); err != nil {
			return 0, err
		}
		if b.Pooled {
			return w.end()
		}

		rows, err := w.query(identityQuery, identityColumns)
		if err != nil {
			return 0, err
		}
		switch id := identityOf(rows); {
		case id.started == b.Started:
			return w.end()
		case id.server == b.Server && id.started > b.LoggedIn: // it has restarted
			return 0, nil
		}
	}
	return 0, wire.ErrOtherServer
}

// open connects and logs in. The policy is that of the present configuration, which can be stricter than the backend's.
func (w *witness) open(ctx context.Context, s wire.Server, a *wire.Account) error {
	dial := func() (wire.Conn, error) { return s.Dial(ctx) }
	policy := policyFor(s, w.backend.TLS || w.backend.UncheckedTLS)

	server, err := dial()
	var unchecked *tls.ConnectionState
	if err == nil && policy.Prefer {
		server, unchecked, err = preferTLS(server, dial)
	}
	if err != nil {
		return err
	}
	w.server = server

	// logInAs knows nothing of unchecked TLS, so it sends no password in clear text there.
	m := startupFields{pgproto3.ProtocolVersion30, map[string]string{"database": w.backend.Database}}
	err = logInAs(a, m, server, policy.Checked != nil, io.Discard)

	if unread, _ := server.Peek(0); unchecked != nil && len(unread) > 0 && rulesReject(server) {
		plain, err := dial()
		if err != nil {
			return err
		}
		server.Close()
		w.server = plain
		return w.finishLogin(a, logInAs(a, m, plain, false, io.Discard))
	}
	return w.finishLogin(a, err)
}

// finishLogin takes the result of logInAs, and waits until the server is ready for queries.
func (w *witness) finishLogin(a *wire.Account, err error) error {
	if refused, ok := errors.AsType[*wire.AccountError](err); ok {
		// Without a fitting rule, no password was sent, and other databases may still take it.
		lacksRule := strings.Contains(refused.Message, "pg_hba.conf") || strings.Contains(refused.Message, "it asks for")
		if a.Password != "" && !lacksRule {
			return fmt.Errorf("%w: %w", wire.ErrPassword, err)
		}
		return loginRefusal{err}
	}
	if err != nil {
		return err
	}

	login, err := readReply(w.server, true)
	if login.failure.Code == "42501" { // insufficient_privilege: no CONNECT
		return loginRefusal{a.Refused(login.failure.Message)}
	}
	return cmp.Or(err, login.err)
}

func (w *witness) close() {
	if w.server == nil {
		return
	}

	_ = send(w.server, &pgproto3.Terminate{}) // only for the server's log
	w.server.Close()
}

func (w *witness) query(sql string, columns int) ([][]string, error) {
	a, err := ask(w.server, plainSettings+sql, columns)
	return a.rows, cmp.Or(err, a.err)
}

func (w *witness) end() (stopped int, err error) {
	var left error
	_, err = wire.AwaitExit(func() (bool, error) {
		list, err := w.list()
		if err != nil {
			return false, err
		}

		left = nil
		for _, p := range list {
			switch own, possible := w.judge(p); {
			case own:
				if !p.idle { // otherwise its statement is over already
					stopped = 1
				}
				left = wire.ErrStillListed
				err = errors.Join(err, w.terminate(p))
			case possible:
				left = cmp.Or(left, errUnsure)
			}
		}
		return left == nil, err
	})
	return stopped, cmp.Or(err, left)
}

// process is a row of pg_stat_activity.
type process struct {
	pid        int
	started    int64
	queryStart int64 // zero if it is not known
	idle       bool
	named      bool // its application_name names the session
	// Its transaction or statement may have begun before the end of the connection, and its statement after
	// wire.Backend.Since.
	earlyEnough, lateEnough bool
}

// activity selects from the function behind pg_stat_activity. The view takes a new backend longer to plan.
func (w *witness) activity(pid string) string {
	from := " FROM pg_stat_get_activity(" + pid + ") WHERE pid <> pg_backend_pid()"
	if w.backend.User != "" && !w.backend.Pooled { // the role can get another name
		return from
	}

	// A pooler can give all its clients one role. The client has chosen the name, so it is sent in hexadecimal.
	user := fmt.Sprintf("convert_from(decode('%x', 'hex'), getdatabaseencoding())::name", w.backend.User)
	return from + " AND pg_get_userbyid(usesysid) IN (session_user, " + user + ")"
}

var listQuery = "SELECT pid, state, application_name, current_setting('application_name'), " + inHex("backend_start") +
	", " + inHex("query_start") + ", " + inHex("least(xact_start, query_start)") + ", " + inHex("clock_timestamp()")

func (w *witness) list() (list []process, err error) {
	b := &w.backend
	pid := strconv.Itoa(int(b.ID))
	if b.Pooled {
		pid = "NULL"
	}

	asked := time.Now()
	rows, err := w.query(listQuery+w.activity(pid), 8)
	if err != nil {
		return nil, err
	}
	slack := maxTravel + time.Since(b.Since)/1000 // the clocks drift

	for _, row := range rows {
		p := process{idle: strings.HasPrefix(row[1], "idle"), started: microseconds(row[4]), queryStart: microseconds(row[5])}
		if p.pid, err = strconv.Atoi(row[0]); err != nil {
			return nil, err
		}
		if p.started == 0 {
			return nil, errNoStats
		}

		holder, _, _ := strings.Cut(row[2], " ")
		namesPass := row[3] == witnessName // otherwise a pooler can have left the name of an earlier client
		p.named = namesPass && holder == b.Holder

		age := func(hex string) time.Duration {
			return time.Duration(microseconds(row[7])-microseconds(hex)) * time.Microsecond
		}
		if b.Pooled { // the time only decides what is reported
			p.earlyEnough = age(row[6]) >= asked.Sub(b.Until)-slack
		} else {
			p.earlyEnough = age(row[6]) >= asked.Sub(b.Until)
		}
		p.lateEnough = p.queryStart == 0 || age(row[5]) <= time.Since(b.Since)+slack
		list = append(list, p)
	}
	return list, nil
}

// judge reports whether a process may be ended, and whether it could be running the statement. A missing name proves
// nothing, because users can change it.
func (w *witness) judge(p process) (own, possible bool) {
	if w.backend.Pooled {
		inTime := p.lateEnough && (p.earlyEnough || p.named) // it can have waited in the pooler
		return !p.idle && p.named && w.sessionOver, !p.idle && inTime
	}

	if p.started > w.backend.LoggedIn { // the process ID was used again
		return false, false
	}
	// Some poolers show the real process ID, and give the backend to their next client.
	return w.backend.Direct || p.named || p.earlyEnough, !p.idle
}

// terminate ends a process, unless it has begun another statement meanwhile.
func (w *witness) terminate(p process) error {
	sql := fmt.Sprintf("SELECT pg_terminate_backend(pid)%s AND %s = '%016x'",
		w.activity(strconv.Itoa(p.pid)), inHex("backend_start"), p.started)
	if p.queryStart != 0 {
		sql += fmt.Sprintf(" AND %s = '%016x'", inHex("query_start"), p.queryStart)
	}
	if w.backend.Pooled {
		sql += " AND state NOT LIKE 'idle%'"
	}

	_, err := w.query(sql, 1)
	if errors.Is(err, errRefused) { // only a superuser may end a superuser's backend
		return fmt.Errorf("%w; %w", wire.ErrStillListed, err)
	}
	return err
}
