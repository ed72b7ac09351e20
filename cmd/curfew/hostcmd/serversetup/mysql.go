// SPDX-License-Identifier: Apache-2.0

package serversetup

import (
	"strings"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/authority"
)

// askMySQL prints ssl_ca, which can be relative to the data directory.
const askMySQL = `mysql -NBre "SELECT IF(@@ssl_ca LIKE '/%', @@ssl_ca, CONCAT(@@datadir, @@ssl_ca))
    FROM DUAL WHERE @@ssl_ca <> ''"`

// The users get an empty password, because the certificate is their proof. A password policy refuses to create such a
// user. So each one begins with a random password. MySQL then takes an empty hash. MariaDB takes only a change of its
// table, and needs FLUSH PRIVILEGES for that. MySQL must not get one: applications may depend on its cache of passwords.
const (
	run = "\nPREPARE step FROM @sql; EXECUTE step;"

	// A mode such as ORACLE changes the syntax. Without NO_AUTO_CREATE_USER, MariaDB's GRANT can create an open user.
	prepareUsers = `SET @former_mode = @@SESSION.sql_mode;
SET SESSION sql_mode = IF(VERSION() LIKE '%MariaDB%', 'NO_AUTO_CREATE_USER', '');
SET SESSION group_concat_max_len = 1000000;
SET @mariadb = VERSION() LIKE '%MariaDB%';
SET @random = CONCAT(' IDENTIFIED BY ''QZXWqzxw7391!#%+', UUID(), '''');
SET @empty = IF(@mariadb, '', ' IDENTIFIED WITH caching_sha2_password AS ''''');
`
	// requireCertificate changes the account's namesakes at all hosts. The host's own administrator stays.
	requireCertificate = `SET @sql = CONCAT('CREATE USER IF NOT EXISTS ''ACCOUNT''@''%''', @random);` + run + `
SET @sql = (SELECT CONCAT('ALTER USER ', GROUP_CONCAT('''ACCOUNT''@', QUOTE(host), @empty),
    ' REQUIRE SUBJECT ''/CN=ACCOUNT'' AND ISSUER ''/CN=` + authority.Name + `'' PASSWORD EXPIRE NEVER')
    FROM mysql.user WHERE user = 'ACCOUNT' AND (user, host) <> ('root', 'localhost'));` + run

	// emptyInMariaDB changes only users who need the certificate, because a client may go on after an error.
	emptyInMariaDB = `SET @sql = IF(@mariadb, 'UPDATE mysql.global_priv SET priv = JSON_SET(JSON_REMOVE(priv, ''$.auth_or''),
    ''$.plugin'', ''mysql_native_password'', ''$.authentication_string'', '''',
    ''$.password_last_changed'', UNIX_TIMESTAMP())
    WHERE user IN (''ACCOUNT'') AND JSON_VALUE(priv, ''$.ssl_type'') = 3
    AND JSON_VALUE(priv, ''$.x509_issuer'') = ''/CN=` + authority.Name + `''',
    'DO 0');` + run + `
SET @sql = IF(@mariadb, 'FLUSH PRIVILEGES', 'DO 0');` + run
)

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
GRANT EXECUTE ON PROCEDURE ` + session.CancelProcedure + ` TO 'ACCOUNT'@'%';`

// namesakesView has the same name in proxy/protocol/mysql.
const namesakesView = session.CancelUser + ".open_hosts"

// createNamesakesView lets "curfew doctor" see at which hosts the caller's own user name needs no certificate.
// MariaDB lists its roles without a host.
const createNamesakesView = `CREATE OR REPLACE SQL SECURITY DEFINER VIEW ` + namesakesView + ` AS SELECT host FROM mysql.user
    WHERE CONCAT(user, '@', SUBSTRING_INDEX(USER(), '@', -1)) = USER()
    AND (host <> '' OR VERSION() NOT LIKE '%MariaDB%')
    AND (ssl_type <> 'SPECIFIED' OR x509_subject = '' OR x509_issuer = '');
`

func mysql(path string, s *config.Service) []Part {
	accounts := s.CertificateAccounts()
	users := append([]string{session.CancelUser}, accounts...)
	sql := prepareUsers +
		each(users, requireCertificate) +
		each([]string{strings.Join(users, "'', ''")}, emptyInMariaDB) +
		each([]string{session.CancelUser}, cancelProcedures) +
		createNamesakesView +
		each(accounts, "GRANT SELECT ON "+namesakesView+" TO 'ACCOUNT'@'%';") + // in MariaDB, a bare name can be a role
		"SET SESSION sql_mode = @former_mode;\n"

	return []Part{
		keepAuthorities(path, "Run this in a shell, adding any options that mysql or mariadb needs to log in.", askMySQL),
		{"reload-tls", "MySQL only: as root, load the file without a restart. " +
			"This keeps the server's own certificate.\nIf the reload fails, add that certificate's CAs to the file.",
			"SET PERSIST ssl_cert = @@ssl_cert, ssl_key = @@ssl_key, ssl_ca = '" + path + "';\nALTER INSTANCE RELOAD TLS;\n"},
		{"my.cnf", "MariaDB only: add this to my.cnf, next to the server's own ssl_cert and ssl_key, " +
			"then restart the server.\nIf it already has an ssl_ca, " +
			"you can pass that file to --path and run FLUSH SSL instead of restarting.",
			"[mysqld]\nssl_ca = " + path + "\n"},
		{"sql", "As root, create the accounts. They, and any existing users with the same name, " +
			"will then require a\ncertificate and have no password. " +
			"The password policy still applies to all other users.\nThe agent uses " + session.CancelUser +
			" to stop procedures and triggers, so don't grant it anything else.\nIts procedure runs with your " +
			"privileges, so use an administrator account that won't be removed.", sql},
	}
}
