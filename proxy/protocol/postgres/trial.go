// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

const (
	// ownDatabase is the name that "curfew authority show --pgbouncer" gives a pooler for trials.
	ownDatabase = "curfew_doctor"
	// usualDatabase is on nearly every server. At a pooler, applications may have taken that name.
	usualDatabase = "postgres"

	// ownDatabaseTimeout leaves time for usualDatabase. A pooler with the database * can let an unknown name wait.
	ownDatabaseTimeout = 500 * time.Millisecond
)

var errNoAnswer = errors.New("no response from the server")

func trialStartup(database string) startupFields {
	return startupFields{pgproto3.ProtocolVersion30, map[string]string{"database": database}}
}

// Try logs in as an account. Then it asks whether the server has another way in for that account, with and without TLS.
func Try(t wire.Trial) error {
	server, database, result := openEitherDatabase(t)
	if result == nil {
		result = inspect(t, server)
		_ = send(server, &pgproto3.Terminate{}) // only for the server's log
		server.Close()
	} else if closed, ok := errors.AsType[closedDatabase](result); ok {
		result = cannotLook(t, closed)
	}
	if _, advice := errors.AsType[wire.Advice](result); result != nil && !advice {
		return result
	}

	for _, name := range slices.Compact([]string{database, usualDatabase}) { // a pooler's rules can differ for them
		if err := findLoginWithoutProof(t, name); err != nil {
			return err
		}
	}
	return result
}

// findLoginWithoutProof returns a *wire.WayAround, or nil.
func findLoginWithoutProof(t wire.Trial, database string) error {
	for _, withTLS := range []bool{false, true} {
		way := map[bool]string{false: "without TLS", true: "with TLS"}[withTLS]
		switch method := methodWithoutProof(t, database, withTLS); {
		case method == pgproto3.AuthTypeOk:
			return &wire.WayAround{Finding: "the server lets " + t.Account.Name + " log in " + way +
				" and doesn't ask for credentials",
				Remedy: "remove trust from pg_hba.conf, or from PgBouncer's auth_type"}
		case method > 0 && t.Account.Certificate != nil:
			return &wire.WayAround{Finding: "the server accepts a password for " + t.Account.Name + " " + way +
				", and users can set one",
				Remedy: "put the cert and reject lines first in pg_hba.conf, or in PgBouncer's auth_hba_file"}
		}
	}
	return nil
}

const adviseCheck wire.Advice = "set client_connection_check_interval for the account, " +
	"so the server stops a statement when its connection is lost"

// closedDatabase is the server's reason why an account whose login has worked cannot use a database now.
type closedDatabase string

func (c closedDatabase) Error() string { return string(c) }

// poolerRefusal is a refusal by the pooler's own rules, which can be for one database alone.
type poolerRefusal struct{ error }

func (r poolerRefusal) Unwrap() error { return r.error }

// openEitherDatabase is openDatabase for ownDatabase, or else for usualDatabase. It also returns the last name it tried.
func openEitherDatabase(t wire.Trial) (_ wire.Conn, database string, _ error) {
	if t.Account.Certificate == nil {
		server, err := openDatabase(t, usualDatabase, 0)
		return server, usualDatabase, err
	}

	server, own := openDatabase(t, ownDatabase, ownDatabaseTimeout)
	if own == nil || errors.Is(own, wire.ErrDistrust) {
		return server, ownDatabase, own
	}

	server, err := openDatabase(t, usualDatabase, 0)
	_, refused := errors.AsType[*wire.AccountError](err)
	_, closed := errors.AsType[closedDatabase](err)
	if (refused || closed) && errors.Is(own, errNoAnswer) { // the network may only be slow
		server, own = openDatabase(t, ownDatabase, 0)
		if own == nil {
			return server, ownDatabase, nil
		}
	}

	// The pooler lacks usualDatabase, so only the other login has reached the server.
	_, ownRefused := errors.AsType[*wire.AccountError](own)
	_, byPooler := errors.AsType[poolerRefusal](own)
	if closed && ownRefused && !byPooler {
		return nil, ownDatabase, own
	}

	if refused && err.Error() != own.Error() { // a pooler with the printed rules can refuse usualDatabase in any case
		err = fmt.Errorf("%w (in database %s: %s)", err, ownDatabase, own.Error())
	}
	return server, usualDatabase, err
}

// openDatabase returns a connection that is ready for queries. The error can be a closedDatabase. With a timeout of
// zero, only the trial's own deadline holds.
func openDatabase(t wire.Trial, database string, timeout time.Duration) (wire.Conn, error) {
	server, err := t.Dial()
	if err != nil {
		return nil, err
	}

	stop := func() bool { return true }
	if timeout > 0 {
		stop = time.AfterFunc(timeout, func() { server.Close() }).Stop
	}

	err = finishLogin(t, server, database)
	if !stop() {
		err = errNoAnswer
	}
	if err != nil {
		server.Close()
		return nil, err
	}
	return server, nil
}

// invalidAuthorization is the class of errors that refuse a role in each database, as for NOLOGIN.
const invalidAuthorization = "28"

func finishLogin(t wire.Trial, server wire.Conn, database string) error {
	if err := logInAs(t.Account, trialStartup(database), server, t.ServerTLS, io.Discard); err != nil {
		return err
	}

	var e pgproto3.ErrorResponse
	if receive(server, 'E', &e) == nil {
		if poolerLacksDatabase(&e) {
			return closedDatabase(e.Message)
		}
		if poolerRejects(&e) {
			return poolerRefusal{t.Account.Refused("the pooler's rules reject it for database " + database)}
		}
		return fmt.Errorf("%w: %s", wire.ErrServer, e.Message)
	}

	login, err := readReply(server, true)
	switch {
	case strings.HasPrefix(login.failure.Code, invalidAuthorization):
		return t.Account.Refused(login.failure.Message)
	case login.err != nil:
		return closedDatabase(login.failure.Message)
	case err != nil:
		return closedDatabase(err.Error())
	}
	return nil
}

// inspect asks the server about the account. It returns the first way around the proxy, or else all advice.
func inspect(t wire.Trial, server wire.Conn) error {
	var all []string
	for _, check := range []func(wire.Trial, wire.Conn) error{checkBackendsProof, checkRoles, checkInterval} {
		_ = server.SetDeadline(time.Now().Add(time.Second)) // a pool can be full
		err := check(t, server)

		if advice, ok := errors.AsType[wire.Advice](err); ok {
			all = append(all, string(advice))
		} else if _, ok := errors.AsType[*wire.WayAround](err); ok {
			return err
		} else if err != nil { // a late answer would be taken for that of the next query
			all = append(all, cannotLook(t, err).Error())
			break
		}
	}

	if len(all) == 0 {
		return nil
	}
	return wire.Advice(strings.Join(all, "; "))
}

// checkInterval accepts an error, because servers before version 14 lack the setting.
func checkInterval(_ wire.Trial, server wire.Conn) error {
	a, err := ask(server, "SHOW client_connection_check_interval", 1)
	if err == nil && len(a.rows) == 1 && a.rows[0][0] == "0" {
		return adviseCheck
	}
	return nil
}

// hasNoProof is true in a backend whose connection came over TCP without a client certificate.
const hasNoProof = "SELECT inet_client_addr() IS NOT NULL AND client_dn IS NULL " +
	"FROM pg_stat_ssl WHERE pid = pg_backend_pid()"

// checkBackendsProof finds a pooler that takes the certificate, and then logs in with a password or by trust.
func checkBackendsProof(t wire.Trial, server wire.Conn) error {
	if t.Account.Certificate == nil {
		return nil
	}

	a, err := ask(server, hasNoProof, 1)
	switch {
	case err != nil || len(a.rows) != 1:
		return cmp.Or(err, a.err, errProtocol)
	case a.rows[0][0] == "t":
		return &wire.WayAround{
			Finding: "PostgreSQL lets the pooler log in as " + t.Account.Name +
				" with a password or trust authentication, and users can set a password",
			Remedy: "have PgBouncer log in over the Unix socket or with a certificate, as in the --pgbouncer instructions"}
	}
	return nil
}

// cannotLook is the result if the account can run no query in the trial's database.
func cannotLook(t wire.Trial, why error) error {
	if t.Account.Certificate == nil {
		return nil
	}
	return wire.Advice("couldn't check whether a pooler logs in with a password, or which roles the account has (" +
		why.Error() + "): give the account access to the " + usualDatabase + " database, or to " + ownDatabase +
		" if you use a pooler")
}

// methodWithoutProof returns how the server would authenticate a client without a certificate, or -1 if it refuses.
func methodWithoutProof(t wire.Trial, database string, withTLS bool) int {
	server, err := t.Dial()
	if err != nil {
		return -1
	}
	defer server.Close()
	if withTLS {
		_, err = requireTLS(server)
	}
	if err != nil || trialStartup(database).sendAs(t.Account, server) != nil {
		return -1
	}
	var e pgproto3.ErrorResponse
	if receive(server, 'E', &e) == nil {
		if poolerLacksDatabase(&e) {
			return pgproto3.AuthTypeOk
		}
		return -1
	}
	answer, err := peekMessage(server)
	if err != nil {
		return -1
	}
	return methodOf(answer)
}
