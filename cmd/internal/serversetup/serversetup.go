// SPDX-License-Identifier: Apache-2.0

// Package serversetup writes down the settings with which a server trusts the authority of a service. It changes nothing.
package serversetup

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/internal/authority"
	"github.com/curfew-proxy/curfew/internal/servicename"
)

// Setup is all that a server needs.
type Setup struct {
	Service  string `json:"service"`
	Protocol string `json:"protocol"`
	Path     string `json:"path"` // of the public part on the server
	Parts    []Part `json:"parts"`
	Last     string `json:"last_step"`
}

// Part is text for one place on the server.
type Part struct {
	Name        string `json:"name"`
	Instruction string `json:"instruction"`
	Content     string `json:"content"`
}

// commentMarks has the marks of the parts in which # begins no comment.
var commentMarks = map[string]string{"sql": "-- ", "userlist.txt": "; "}

// String returns the content below the instruction, as a comment. So both can be pasted together.
func (p Part) String() string {
	mark := cmp.Or(commentMarks[p.Name], "# ")
	return mark + strings.ReplaceAll(p.Instruction, "\n", "\n"+mark) + "\n" + p.Content
}

// server is what differs between protocols.
type server struct {
	path   string // with %s for the service
	parts  func(path string, s *config.Service) []Part
	reload string
}

var servers = map[string]server{
	config.ProtocolPostgres: {"/etc/postgresql/curfew-%s.crt", postgres, "Reload the server"},
	config.ProtocolMySQL:    {"/etc/mysql/curfew-%s.pem", mysql, "Restart the server"},
	config.ProtocolRedis:    {"/etc/redis/curfew-%s.crt", redis, "Restart the server"},
	config.ProtocolSSH:      {"/etc/ssh/curfew-%s.pub", sshd, "Reload sshd"},
}

// plainPath needs no quotes in any of the servers' files.
var plainPath = regexp.MustCompile(`^[A-Za-z0-9_.@+/-]+$`)

// For returns the setup for a service with an authority that package config has checked. Path may be empty.
func For(s *config.Service, path string) (Setup, error) {
	server := servers[s.Protocol]
	path = cmp.Or(path, fmt.Sprintf(server.path, servicename.Plain(s.Name)))
	if !plainPath.MatchString(path) {
		return Setup{}, fmt.Errorf("%q cannot stand in a server's settings: use letters, digits and _ . @ + / -", path)
	}
	reserved := func(a config.Account) bool { return a.Name == session.CancelUser }
	if s.Protocol == config.ProtocolMySQL && slices.ContainsFunc(s.Accounts, reserved) {
		return Setup{}, fmt.Errorf("the agent needs the user %s for itself: rename that account", session.CancelUser)
	}
	a, err := s.ReadAuthority()
	if connector := servicename.Host(s.Name); err == nil && connector != "" && s.Protocol != config.ProtocolSSH {
		a, err = a.For(connector)
	}
	if err != nil {
		return Setup{}, err
	}
	public := Part{"authority", "On the server, add this to " + path + ". Everybody may read that file.", a.Certificate()}
	if s.Protocol == config.ProtocolSSH {
		public.Content = a.SSHKey()
	}
	return Setup{Service: s.Name, Protocol: s.Protocol, Path: path,
		Parts: append([]Part{public}, server.parts(path, s)...),
		Last:  server.reload + ". Then run here: curfew reload && curfew doctor"}, nil
}

// each returns a line for each account. Package config allows only names that need no escapes within quotes.
func each(accounts []string, line string) string {
	var all strings.Builder
	for _, name := range accounts {
		all.WriteString(strings.ReplaceAll(line, "ACCOUNT", name) + "\n")
	}
	return all.String()
}

func postgres(path string, s *config.Service) []Part {
	accounts := s.CertificateAccounts()
	const ifMissing = "DO $$ BEGIN %s; EXCEPTION WHEN duplicate_object THEN NULL; END $$;"
	// Servers before version 14 lack the setting, and those on Windows refuse it.
	const checkClient = `DO $$ BEGIN ALTER ROLE "ACCOUNT" SET client_connection_check_interval = '1s'; ` +
		"EXCEPTION WHEN undefined_object OR invalid_parameter_value THEN NULL; END $$;"
	names := `"` + strings.Join(accounts, `","`) + `"`
	return []Part{
		{"postgresql.conf", "In postgresql.conf, beside the server's own certificate and ssl = on:",
			"ssl_ca_file = '" + path + "'\nlog_connections = on\n"},
		{"pg_hba.conf", "As the first lines of pg_hba.conf. Without the second, users can set a password and log in with it.",
			"hostssl all " + names + " all cert\nhost    all " + names + " all reject\n"},
		{"sql", "As a superuser, create the accounts that are missing. Then grant them what they need.\n" +
			"The interval makes the server stop a statement whose connection is lost.",
			each(accounts, fmt.Sprintf(ifMissing, `CREATE ROLE "ACCOUNT" LOGIN`)) + each(accounts, checkClient)},
		{"pgbouncer.ini", "Only if the upstream is PgBouncer: in pgbouncer.ini, in place of all PostgreSQL settings above.\n" +
			"PgBouncer then needs its own login at PostgreSQL, and refuses accounts with password_file.",
			"auth_type = cert\nclient_tls_sslmode = verify-full\nclient_tls_ca_file = " + path + "\n"},
		{"userlist.txt", "Only for PgBouncer: in its auth_file, unless the accounts are there.", each(accounts, `"ACCOUNT" ""`)},
	}
}

// cancelProcedures lends a MySQL user the privilege to end other users' threads. The privilege itself allows much more,
// such as SET GLOBAL init_connect in MariaDB.
//
// A global EXECUTE also covers the procedure, so it checks its caller. Any other one ends its own connection. It cannot
// check whose thread it ends: inside a stored program, the process list shows the definer.
//
// Each body is one statement, because only some clients know DELIMITER. KILL must get a bare variable: with a function
// in its argument, MySQL 8.4.2 crashes at the second call.
const cancelProcedures = `CREATE DATABASE IF NOT EXISTS ACCOUNT;
DROP PROCEDURE IF EXISTS ACCOUNT.send_kill;
CREATE PROCEDURE ACCOUNT.send_kill(id BIGINT UNSIGNED) SQL SECURITY INVOKER KILL CONNECTION id;
DROP PROCEDURE IF EXISTS ` + session.CancelProcedure + `;
CREATE PROCEDURE ` + session.CancelProcedure + `(id BIGINT UNSIGNED) SQL SECURITY DEFINER
    CALL ACCOUNT.send_kill(IF(SUBSTRING_INDEX(USER(), '@', 1) = 'ACCOUNT', id, CONNECTION_ID()));
GRANT EXECUTE ON PROCEDURE ` + session.CancelProcedure + ` TO 'ACCOUNT';`

func mysql(path string, s *config.Service) []Part {
	const create = "CREATE USER IF NOT EXISTS 'ACCOUNT';\nALTER USER 'ACCOUNT' IDENTIFIED BY '' " +
		"REQUIRE SUBJECT '/CN=ACCOUNT' AND ISSUER '/CN=" + authority.Name + "';"
	return []Part{
		{"my.cnf", "In my.cnf, beside the server's own ssl_cert and ssl_key.\n" +
			"Add the authorities of ssl_cert to the file, too. Without them, MySQL refuses ALTER INSTANCE RELOAD TLS.",
			"[mysqld]\nssl_ca = " + path + "\n"},
		{"sql", "As root, create the accounts, and remove their passwords. Then grant them what they need.\n" +
			"The agent uses " + session.CancelUser + " to stop procedures and triggers. Grant it nothing else.\n" +
			"Its procedure runs with your privileges, so use an administrator whose user will stay.",
			each(s.CertificateAccounts(), create) + each([]string{session.CancelUser}, create+"\n"+cancelProcedures)},
	}
}

func redis(path string, s *config.Service) []Part {
	accounts, needsCertificate := s.CertificateAccounts(), "yes"
	if len(accounts) < len(s.Accounts) { // those with a password show none
		needsCertificate = "optional"
	}
	noDefault := "user default off\n"
	if slices.ContainsFunc(s.Accounts, func(a config.Account) bool { return a.Name == "default" }) {
		noDefault = ""
	}
	return []Part{{"redis.conf", "In redis.conf or valkey.conf, beside the server's tls-port and its own certificate.\n" +
		"These users can only read: add what they need. Redis 7 lacks tls-auth-clients-user, and needs password_file.",
		"tls-ca-cert-file " + path + "\ntls-auth-clients " + needsCertificate + "\n" +
			"tls-auth-clients-user CN\n" + noDefault +
			each(accounts, "user ACCOUNT on ~* +@read +@connection -@admin +acl|whoami")}}
}

func sshd(path string, s *config.Service) []Part {
	principals := ""
	if connector := servicename.Host(s.Name); connector != "" {
		principals = "    AuthorizedPrincipalsCommand /bin/echo " + authority.Principal("%u", connector) + "\n" +
			"    AuthorizedPrincipalsCommandUser nobody\n"
	}
	return []Part{{"sshd_config", "At the end of sshd_config, but before other Match blocks: the first match wins.\n" +
		"These accounts then take no other key and no password, so keep another one for emergencies.",
		"Match User " + strings.Join(s.CertificateAccounts(), ",") + "\n" +
			"    TrustedUserCAKeys " + path + "\n" + principals +
			"    AuthorizedKeysFile none\n" +
			"    AuthorizedKeysCommand none\n" +
			"    GSSAPIAuthentication no\n" +
			"    HostbasedAuthentication no\n" +
			"    PasswordAuthentication no\n" +
			"    KbdInteractiveAuthentication no\n"}}
}
