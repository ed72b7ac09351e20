// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// rolesInReach lists the session's own role first, and then those of which it is a member. It leaves these out for a
// superuser, who is a member of all. The last column says that a role can make itself a new login.
const rolesInReach = `SELECT rolname, rolcanlogin,
	rolsuper OR rolcreaterole OR rolname IN ('pg_execute_server_program', 'pg_write_server_files')
FROM pg_catalog.pg_roles
WHERE rolname = session_user OR pg_catalog.pg_has_role(session_user, oid, 'MEMBER')
	AND NOT (SELECT rolsuper FROM pg_catalog.pg_roles WHERE rolname = session_user)
ORDER BY rolname <> session_user, rolname`

// checkRoles finds other roles whose password a user of the account can set, and then use after a kill.
//
// An administrator's account can always do that, and the operator may want one. So it gets only advice.
func checkRoles(t wire.Trial, server wire.Conn) error {
	if t.Account.Certificate == nil { // its users can set its own password
		return nil
	}

	a, err := ask(server, rolesInReach, 3)
	if err != nil || len(a.rows) == 0 {
		return cmp.Or(err, a.err, errProtocol)
	}

	account := t.Account.Name
	if actual := a.rows[0][0]; actual != account {
		return &wire.WayAround{
			Finding: fmt.Sprintf("%s is mapped to the %q role, and users can set that role's password", account, actual),
			Remedy:  "only give the accounts access to databases that have no user= in pgbouncer.ini"}
	}

	var logins []string
	administers := false
	for _, row := range a.rows {
		name := row[0]
		if row[1] == "t" && !slices.Contains(t.Reserved, name) {
			logins = append(logins, fmt.Sprintf("%q", name))
		}
		administers = administers || row[2] == "t"
	}

	switch {
	case len(logins) > 0 && a.rows[0][2] != "t": // since version 16, CREATEROLE makes it a member of each role it creates
		return &wire.WayAround{
			Finding: account + " belongs to " + strings.Join(logins, ", ") +
				", and users can set the password of such a role and log in with it",
			Remedy: "revoke each role that can log in, and grant its privileges instead"}
	case administers:
		return wire.Advice(account + " can administer roles or the server, so its users can create a login that " +
			"survives a kill: check the server's roles after you kill one of those users")
	}
	return nil
}
