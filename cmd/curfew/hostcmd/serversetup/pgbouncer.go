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
		keepAuthorities(file, "Run this in a shell, in the directory of pgbouncer.ini.",
			`sed -n 's/^ *client_tls_ca_file *= *//p' pgbouncer.ini`),
		{"pgbouncer.ini", "In the section [pgbouncer] of pgbouncer.ini. If it has an auth_hba_file, keep that one.\n" +
			"PgBouncer needs its own certificate, and a client_tls_sslmode other than disable.",
			"client_tls_ca_file = " + file + "\nauth_type = hba\nauth_hba_file = " + rules + "\n"},
		{"auth_hba_file", "As the first lines of the auth_hba_file. Replace DATABASES by the databases that the\n" +
			"accounts may use, as [databases] names them, such as postgres,shop_people. curfew doctor does not check\n" +
			"this list. Never write all, or a database whose line has user=.\n" +
			"An account would become that user, and could set its password.",
			"hostssl " + doctorDatabase + ",DATABASES " + names + " 0.0.0.0/0 cert\n" +
				"hostssl " + doctorDatabase + ",DATABASES " + names + " ::/0 cert\n" +
				"host    all " + names + " 0.0.0.0/0 reject\n" +
				"host    all " + names + " ::/0 reject\n" +
				"local   all " + names + " reject\n"},
		{"other-clients", "Only if auth_type was not hba before: as the last lines of that file, for all other clients.\n" +
			"If auth_type was not scram-sha-256, write its former value here. For plain, write password.",
			"host    all all 0.0.0.0/0 scram-sha-256\nhost    all all ::/0 scram-sha-256\nlocal   all all scram-sha-256\n"},
		{"userlist.txt", "In PgBouncer's auth_file, in place of older lines for these users.",
			each(accounts, `"ACCOUNT" ""`)},
		{"databases", "In the section [databases]. curfew doctor uses this line. Add one like it for each database of\n" +
			"the accounts, without user=. If applications use a name already, take a new one, such as shop_people.\n" +
			"The commands that curfew status shows use the name postgres. If no application uses that name, add\n" +
			"postgres = host=/var/run/postgresql, too. Otherwise, tell users which name to export as PGDATABASE.\n" +
			"For PostgreSQL on another host, see docs/guides/accounts.md#pgbouncer.",
			doctorDatabase + " = host=/var/run/postgresql dbname=postgres\n"},
		{"pg_ident.conf", "In PostgreSQL's pg_ident.conf. Replace postgres if PgBouncer runs as another system user.",
			each(accounts, `curfew_pooler postgres "ACCOUNT"`)},
		{"pg_hba.conf", "As the first lines of PostgreSQL's pg_hba.conf. Then no password opens these accounts.",
			"local   all " + names + " peer map=curfew_pooler\n" + rejectOthers(accounts)},
		createRoles(accounts),
	}
}
