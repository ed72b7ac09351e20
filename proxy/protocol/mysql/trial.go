// SPDX-License-Identifier: Apache-2.0

package mysql

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// Try logs in as an account, and checks that the server insists on its proof.
func (s *Service) Try(t wire.Trial) error {
	name := t.Account.Name
	if _, err := s.inspect(&wire.Account{Name: name}, t); err == nil { // first, because a login clears its count
		return &wire.WayAround{Finding: "the server lets " + name + " log in without a certificate or password",
			Remedy: "give the user REQUIRE SUBJECT and ISSUER or a password, and remove anonymous users"}
	}
	if t.First {
		s.trust.tryAgain()
	}

	user, err := s.inspect(t.Account, t)
	if r, ok := errors.AsType[*reported](err); ok {
		return t.Account.Refused(r.text)
	}
	if err != nil || t.Account.Certificate == nil {
		return err
	}

	exact := strings.Contains(user.definition, "SUBJECT '") && strings.Contains(user.definition, "ISSUER '")
	if user.definition != "" && !exact {
		return &wire.WayAround{Finding: "the server accepts other certificates for " + name,
			Remedy: "give the user both REQUIRE SUBJECT and ISSUER"}
	}
	if user.openHosts != "" {
		return &wire.WayAround{Finding: "another user named " + name + ", at host " + user.openHosts +
			", doesn't require a certificate",
			Remedy: "drop that user, or apply the SQL again"}
	}

	if t.First {
		if err := s.tryKill(t); err != nil {
			return err
		}
	}
	if !user.sawNamesakes {
		return wire.Advice("couldn't check whether " + name + " has a password at another host: apply the SQL again")
	}
	return nil
}

// tryKill logs in as the account, and stops that connection as a kill does during a procedure.
func (s *Service) tryKill(t wire.Trial) error {
	srv, err := s.logInForTrial(t.Account, t)
	if err != nil {
		return nil // the login has just worked, and the account may have room for only one
	}
	defer srv.abandon(t.ServerTLS)

	b := srv.backend()
	if err := srv.identify(&b, ownCredentials.capabilities); err != nil {
		return err
	}
	if err := checkIdentity(b); err != nil {
		return wire.Advice("kills cannot stop statements: " + err.Error())
	}

	ctx, cancel := context.WithTimeout(context.Background(), abandonTimeout)
	defer cancel()

	b.Login = true
	if _, err := s.Stop(ctx, withoutAccount{t.Server}, b); err != nil {
		return wire.Advice("kills cannot stop procedures and triggers: " + err.Error())
	}
	return nil
}

// withoutAccount hides the connection's own account, which could not end a procedure.
type withoutAccount struct{ wire.Server }

func (withoutAccount) Account(context.Context) (*wire.Account, error) { return nil, nil }

// namesakesView is among the settings that "curfew authority show" prints.
const namesakesView = "curfew_cancel.open_hosts"

// inspection is what a server shows a user about itself.
type inspection struct {
	definition   string // the statement that would create the user, or "" if the server does not show it
	sawNamesakes bool   // the server has namesakesView
	openHosts    string // at which users of the same name need no certificate
}

// inspect logs in, and asks about the user.
func (s *Service) inspect(a *wire.Account, t wire.Trial) (user inspection, err error) {
	srv, err := s.logInForTrial(a, t)
	if err != nil {
		return user, err
	}
	defer srv.abandon(t.ServerTLS)

	user.definition, err = srv.queryValue("SHOW CREATE USER CURRENT_USER()", ownCredentials.capabilities)
	if err != nil || a.Certificate == nil {
		return user, err
	}

	// The prefix tells an empty list from an error.
	const hosts = "SELECT CONCAT('=', IFNULL(GROUP_CONCAT(QUOTE(host) SEPARATOR ', '), '')) FROM " + namesakesView
	answer, err := srv.queryValue(hosts, ownCredentials.capabilities)
	user.openHosts, user.sawNamesakes = strings.CutPrefix(answer, "=")
	return user, err
}

// logInForTrial returns a connection that the caller must abandon.
func (s *Service) logInForTrial(a *wire.Account, t wire.Trial) (*server, error) {
	conn, err := t.Dial()
	if err != nil {
		return nil, err
	}
	srv, err := s.greeted(conn, abandonTimeout)
	if err != nil {
		return nil, err
	}

	if _, err := s.logInAs(a, srv, ownCredentials, t.ServerTLS); err != nil {
		srv.abandon(t.ServerTLS)
		return nil, err
	}

	// The deadline was for the login. From here on, the trial closes the connection if the server stops responding.
	_ = srv.SetDeadline(time.Time{}) // it only fails for a closed connection
	return srv, nil
}
