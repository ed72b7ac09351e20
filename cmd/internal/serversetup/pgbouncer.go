// SPDX-License-Identifier: Apache-2.0

package serversetup

import (
	"path"

	"github.com/curfew-proxy/curfew/agent/config"
)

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
		{"auth_hba_file", "As the first lines of the auth_hba_file.",
			"hostssl all " + names + " 0.0.0.0/0 cert\n" +
				"hostssl all " + names + " ::/0 cert\n" +
				"host    all " + names + " 0.0.0.0/0 reject\n" +
				"host    all " + names + " ::/0 reject\n" +
				"local   all " + names + " reject\n"},
		{"other-clients", "Only if auth_type was not hba before: as the last lines of that file, for all other clients.\n" +
			"If auth_type was not scram-sha-256, write its former value here. For plain, write password.",
			"host    all all 0.0.0.0/0 scram-sha-256\nhost    all all ::/0 scram-sha-256\nlocal   all all scram-sha-256\n"},
		{"userlist.txt", "In PgBouncer's auth_file, in place of older lines for these users.",
			each(accounts, `"ACCOUNT" ""`)},
		{"databases", "In the section [databases]. curfew doctor uses this line. Add one like it for each database of\n" +
			"the accounts. If applications use a name already, take a new one: shop_people = host=... dbname=shop\n" +
			"For PostgreSQL on another host, see docs/reference/servers.md#pgbouncer.",
			"postgres = host=/var/run/postgresql\n"},
		{"pg_ident.conf", "In PostgreSQL's pg_ident.conf. Replace postgres if PgBouncer runs as another system user.",
			each(accounts, `curfew_pooler postgres "ACCOUNT"`)},
		{"pg_hba.conf", "As the first lines of PostgreSQL's pg_hba.conf. Then no password opens these accounts.",
			"local   all " + names + " peer map=curfew_pooler\n" + rejectOthers(accounts)},
		createRoles(accounts),
	}
}
