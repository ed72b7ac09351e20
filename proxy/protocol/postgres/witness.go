// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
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
	// maxTravel is how long a statement may take through a pooler that has a free backend.
	maxTravel = 250 * time.Millisecond
)

var (
	errUnsure = errors.New("the server is running a statement for this account, " +
		"which could be this one or another user's")
	errNoStats    = errors.New("the cancel_as role can't see the backend: grant it pg_read_all_stats or pg_monitor")
	errNoCancelAs = errors.New("the service no longer has cancel_as")
)

// witness looks for one backend.
type witness struct {
	server      wire.Server
	login       *sharedLogin
	backend     wire.Backend
	sessionOver bool
}

// endBackend ends the backend of a connection, and waits until the server no longer lists it.
func (p *Logins) endBackend(ctx context.Context, s wire.Server, b wire.Backend) (stopped int, err error) {
	if b.Until.IsZero() {
		b.Until = time.Now()
	}

	if b.User != "" {
		stopped, err = p.endBackendAs(ctx, s.CancelAs, s, b)
		hasSeenIt := err == wire.ErrStillListed || err == errUnsure
		if err == nil || hasSeenIt || !b.Login {
			return stopped, err
		}
	}

	stopped, asAccount := p.endBackendAs(ctx, s.Account, s, b)
	if err != nil && asAccount != nil {
		return stopped, fmt.Errorf("%w; %w", err, asAccount)
	}
	return stopped, asAccount
}

func (p *Logins) endBackendAs(ctx context.Context, account func(context.Context) (*wire.Account, error), s wire.Server,
	b wire.Backend) (stopped int, err error) {
	a, err := account(ctx)
	if a == nil || err != nil {
		return 0, cmp.Or(err, errNoCancelAs)
	}
	a.Holder = witnessName

	w := &witness{server: s, login: p.use(ctx, s, a, b), backend: b, sessionOver: s.SessionOver()}
	defer p.release(w.login)

	stopped, err = w.end(ctx)
	if err == errRestarted {
		return 0, nil
	}
	return stopped, err
}

func (w *witness) end(ctx context.Context) (stopped int, err error) {
	var left error
	_, err = wire.AwaitExit(func() (bool, error) {
		list, err := w.list(ctx)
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
				err = errors.Join(err, w.terminate(ctx, p))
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

func (w *witness) list(ctx context.Context) (list []process, err error) {
	b := &w.backend
	pid := strconv.Itoa(int(b.ID))
	if b.Pooled {
		pid = "NULL"
	}

	rows, asked, err := w.login.ask(ctx, listQuery+w.activity(pid), 8)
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
func (w *witness) terminate(ctx context.Context, p process) error {
	sql := fmt.Sprintf("SELECT pg_terminate_backend(pid)%s AND %s = '%016x'",
		w.activity(strconv.Itoa(p.pid)), inHex("backend_start"), p.started)
	if p.queryStart != 0 {
		sql += fmt.Sprintf(" AND %s = '%016x'", inHex("query_start"), p.queryStart)
	}
	if w.backend.Pooled {
		sql += " AND state NOT LIKE 'idle%'"
	}

	w.server.AwaitTurn(ctx)
	w.server.NoteSending()
	signaled, _, err := w.login.ask(ctx, sql, 1)
	if len(signaled) > 0 {
		w.server.PassTurn()
	}
	if errors.Is(err, errRefused) { // only a superuser may end a superuser's backend
		return fmt.Errorf("%w; %w", wire.ErrStillListed, err)
	}
	return err
}
