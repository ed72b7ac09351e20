// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/curfew-proxy/curfew/proxy/internal/wire"
)

// trialStartup names the database that nearly every server has. The server checks the login first.
var trialStartup = startupFields{pgproto3.ProtocolVersion30, map[string]string{"database": "postgres"}}

// Try logs in as an account. Then it asks whether the server has another way in for that account, with and without TLS.
func Try(t wire.Trial) error {
	result := tryLogin(t)
	if _, advice := errors.AsType[wire.Advice](result); result != nil && !advice {
		return result
	}
	for _, withTLS := range []bool{false, true} {
		way := map[bool]string{false: "without TLS", true: "with TLS"}[withTLS]
		switch method := methodWithoutProof(t, withTLS); {
		case method == pgproto3.AuthTypeOk:
			return &wire.WayAround{Finding: "the server lets " + t.Account.Name + " in " + way + ", and asks for no proof",
				Remedy: "remove trust from pg_hba.conf, or from PgBouncer's auth_type"}
		case method > 0 && t.Account.Certificate != nil:
			return &wire.WayAround{Finding: "the server takes a password for " + t.Account.Name + " " + way +
				", and users can set one",
				Remedy: "put the lines with cert and reject first in pg_hba.conf, or in PgBouncer's auth_hba_file"}
		}
	}
	return result
}

const adviseCheck wire.Advice = "set client_connection_check_interval for the account, so that the server stops " +
	"statements whose connections are lost"

func tryLogin(t wire.Trial) error {
	server, err := t.Dial()
	if err != nil {
		return err
	}
	defer server.Close()
	if err := logInAs(t.Account, trialStartup, server, t.ServerTLS, io.Discard); err != nil {
		return err
	}
	var e pgproto3.ErrorResponse
	if receive(server, 'E', &e) == nil && !poolerLacksDatabase(&e) {
		return fmt.Errorf("%w: %s", wire.ErrServer, e.Message)
	}
	defer func() { _ = send(server, &pgproto3.Terminate{}) }() // only for the server's log

	// The login has worked. The database can be closed to the account, and servers before version 14 lack the setting.
	if login, err := readReply(server, true); err != nil || login.err != nil {
		return cannotLook(t)
	}
	_ = server.SetDeadline(time.Now().Add(time.Second)) // a pool can be full
	if err := checkBackendsProof(t, server); err != nil {
		return err
	}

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
		return cannotLook(t)
	case a.rows[0][0] == "t":
		return &wire.WayAround{
			Finding: "PostgreSQL lets the pooler in as " + t.Account.Name + " by a password or by trust, " +
				"and users can set a password",
			Remedy: "let PgBouncer log in at the Unix socket or with a certificate, as the steps of --pgbouncer do"}
	}
	return nil
}

// cannotLook is the result if the account can run no query in the database of trialStartup.
func cannotLook(t wire.Trial) error {
	if t.Account.Certificate == nil {
		return nil
	}
	return wire.Advice("not checked whether a pooler logs in with a password: let the account use the database postgres")
}

// methodWithoutProof returns how the server would authenticate a client without a certificate, or -1 if it refuses.
func methodWithoutProof(t wire.Trial, withTLS bool) int {
	server, err := t.Dial()
	if err != nil {
		return -1
	}
	defer server.Close()
	if withTLS {
		_, err = requireTLS(server)
	}
	if err != nil || trialStartup.sendAs(t.Account, server) != nil {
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
