// SPDX-License-Identifier: Apache-2.0

package serversetup

import (
	"path"

	"github.com/curfew-proxy/curfew/agent/config"
)

// doctorDatabase has the same name in proxy/protocol/postgres.
const doctorDatabase = "curfew_doctor"

// pgbouncer asks only the accounts for a certificate. The pooler logs in at PostgreSQL by its system user, because each
// user of a role can change that role's password.
func pgbouncer(file string, s *config.Service) []Part {
	accounts := s.CertificateAccounts()
	names := hbaNames(accounts)
	rules := path.Join(path.Dir(file), "pgbouncer_hba.conf")

	return []Part{
		keepAuthorities(file, "Run this in a shell, in the directory that contains pgbouncer.ini.",
			`sed -n 's/^ *client_tls_ca_file *= *//p' pgbouncer.ini`),
		{"pgbouncer.ini", "Add this to the [pgbouncer] section of pgbouncer.ini. " +
			"If it already has an auth_hba_file, keep that one.\nPgBouncer needs its own certificate, " +
			"and a client_tls_sslmode other than disable.",
			"client_tls_ca_file = " + file + "\nauth_type = hba\nauth_hba_file = " + rules + "\n"},
		{"auth_hba_file", "Add these lines at the top of the auth_hba_file. " +
			"Replace DATABASES with the databases that the\naccounts can use, as named in [databases], " +
			"such as postgres,shop_people. curfew doctor doesn't check\nthis list. Never use all, " +
			"or a database whose line has user=, because an account would then\nbecome that user and could set " +
			"its password.",
			"hostssl " + doctorDatabase + ",DATABASES " + names + " 0.0.0.0/0 cert\n" +
				"hostssl " + doctorDatabase + ",DATABASES " + names + " ::/0 cert\n" +
				"host    all " + names + " 0.0.0.0/0 reject\n" +
				"host    all " + names + " ::/0 reject\n" +
				"local   all " + names + " reject\n"},
		{"other-clients", "Only if auth_type wasn't already hba: add these lines at the end of that file, " +
			"for all other clients.\nIf auth_type wasn't scram-sha-256, use its previous value here. For plain, " +
			"use password.",
			"host    all all 0.0.0.0/0 scram-sha-256\nhost    all all ::/0 scram-sha-256\nlocal   all all scram-sha-256\n"},
		{"userlist.txt", "Add this to PgBouncer's auth_file, replacing any existing lines for these users.",
			each(accounts, `"ACCOUNT" ""`)},
		{"databases", "Add this to the [databases] section. curfew doctor uses this line. Add a similar line, " +
			"without user=, for\neach database that the accounts use. If applications already use a name, " +
			"pick a new one, such as shop_people.\nThe commands that curfew status shows use the name postgres. " +
			"If no application uses that name, also add\npostgres = host=/var/run/postgresql. Otherwise, " +
			"tell users which name to export as PGDATABASE.\nFor PostgreSQL on another host, " +
			"see docs/reference/protocols.md#pgbouncer.",
			doctorDatabase + " = host=/var/run/postgresql dbname=postgres\n"},
		{"pg_ident.conf",
			"Add this to PostgreSQL's pg_ident.conf. Replace postgres if PgBouncer runs as a different system user.",
			each(accounts, `curfew_pooler postgres "ACCOUNT"`)},
		{"pg_hba.conf",
			"Add these lines at the top of PostgreSQL's pg_hba.conf, so that no password works for these accounts.",
			"local   all " + names + " peer map=curfew_pooler\n" + rejectOthers(accounts)},
		createRoles(accounts),
	}
}
