// SPDX-License-Identifier: Apache-2.0

package serversetup

import (
	"fmt"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/config"
)

// askPostgres prints ssl_ca_file, which can be relative to the data directory.
const askPostgres = `psql -XAtc "SELECT regexp_replace(current_setting('ssl_ca_file'), '^(?=[^/])',
    current_setting('data_directory') || '/')"`

func postgres(path string, s *config.Service) []Part {
	accounts := s.CertificateAccounts()
	return []Part{
		keepAuthorities(path, "Run this in a shell, adding any options that psql needs to log in as a superuser.",
			askPostgres),
		{"postgresql.conf", "Add this at the end of postgresql.conf. The server needs its own certificate and ssl = on.",
			"ssl_ca_file = '" + path + "'\nlog_connections = on\n"},
		{"alter-system", "Run this as a superuser, because a value from ALTER SYSTEM would override that line.",
			"ALTER SYSTEM RESET ssl_ca_file;\n"},
		{"pg_hba.conf",
			"Add these lines at the top of pg_hba.conf. Without reject, users could set a password and log in with it.",
			"hostssl all " + hbaNames(accounts) + " all cert\n" + rejectOthers(accounts)},
		createRoles(accounts),
	}
}

func hbaNames(accounts []string) string { return `"` + strings.Join(accounts, `","`) + `"` }

// rejectOthers returns the lines of pg_hba.conf that refuse each further login to the accounts. There, "all" does not
// include replication. The host's own administrator keeps the usual way in.
func rejectOthers(accounts []string) string {
	lines := "host    all,replication " + hbaNames(accounts) + " all reject\n"
	if slices.Contains(accounts, "postgres") {
		lines += "local   all,replication postgres peer\n"
	}
	return lines + "local   all,replication " + hbaNames(accounts) + " reject\n"
}

func createRoles(accounts []string) Part {
	const ifMissing = "DO $$ BEGIN %s; EXCEPTION WHEN duplicate_object THEN NULL; END $$;"
	// Servers before version 14 lack the setting, and those on Windows refuse it.
	const checkClient = `DO $$ BEGIN ALTER ROLE "ACCOUNT" SET client_connection_check_interval = '1s'; ` +
		"EXCEPTION WHEN undefined_object OR invalid_parameter_value THEN NULL; END $$;"

	return Part{"sql", "As a superuser, create any missing accounts, then grant them what they need.\nGrant " +
		"privileges, but never a role that can log in, because anyone in that role can set its password.\nThe " +
		"interval makes the server stop a statement whose connection is lost.",
		each(accounts, fmt.Sprintf(ifMissing, `CREATE ROLE "ACCOUNT" LOGIN`)) + each(accounts, checkClient)}
}
