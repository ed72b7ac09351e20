// SPDX-License-Identifier: Apache-2.0

package mysql

import (
	"errors"
	"strings"

	"github.com/curfew-proxy/curfew/proxy/internal/wire"
)

// Try logs in as an account, and checks that the server insists on its proof.
func (s *Service) Try(t wire.Trial) error {
	name := t.Account.Name
	if _, err := s.definitionOf(&wire.Account{Name: name}, t); err == nil { // first, because a login clears its count
		return &wire.WayAround{Finding: "the server lets " + name + " in without a certificate or a password",
			Remedy: "give the user REQUIRE SUBJECT and ISSUER, or a password; remove anonymous users"}
	}
	if t.First {
		s.trust.tryAgain()
	}
	definition, err := s.definitionOf(t.Account, t)
	exact := strings.Contains(definition, "SUBJECT '") && strings.Contains(definition, "ISSUER '")
	if err == nil && t.Account.Certificate != nil && definition != "" && !exact {
		return &wire.WayAround{Finding: "the server accepts other certificates for " + name,
			Remedy: "give the user both REQUIRE SUBJECT and ISSUER"}
	}
	if r, ok := errors.AsType[*reported](err); ok {
		return t.Account.Refused(r.text)
	}
	return err
}

// definitionOf logs in, and returns the statement that would create the user, or "" if the server does not show it.
func (s *Service) definitionOf(a *wire.Account, t wire.Trial) (string, error) {
	conn, err := t.Dial()
	if err != nil {
		return "", err
	}
	srv, err := s.greeted(conn, abandonTimeout)
	if err != nil {
		return "", err
	}
	defer srv.abandon(t.ServerTLS)
	if _, err := s.logInAs(a, srv, ownCredentials, t.ServerTLS); err != nil {
		return "", err
	}
	return srv.queryValue("SHOW CREATE USER CURRENT_USER()", ownCredentials.capabilities)
}
