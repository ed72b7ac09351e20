// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"net"
	"net/url"
	"os"
	"runtime"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/client/portrefusal"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// program says how the usual programs for a protocol are called, and which environment variables they read.
type program struct {
	plain   func(host, port string) []Way                 // with an address without TLS
	direct  func(host, port string, files keyPaths) []Way // with TLS and the user's key; nil: not possible
	connect func(connect, service string) Way             // with `curfew connect`, and its flags

	env       func(host, port string) []Variable                 // with an address without TLS; nil: none
	directEnv func(host, port string, files keyPaths) []Variable // with TLS and the user's key; nil: not possible

	asAccount  func(w Way, account string) string // the line of a way with a user name; nil: it takes none
	accountEnv func(a *Access) []Variable         // for a service with accounts; nil: programs read no user name

	refuse portrefusal.Func // nil: the protocol has no words for that

	framed bool // the protocol marks the end of each message, so programs notice one that is cut short
}

// programs has the programs for each protocol.
var programs = map[string]program{
	"postgres": {plain: plainPostgres, direct: directPostgres, connect: connectWith(plainPostgres), env: envPostgres,
		directEnv: directEnvPostgres, asAccount: withUser(" -U ", escapeForPgJDBC), accountEnv: accountEnvPostgres,
		framed: true, refuse: portrefusal.Postgres},
	"mysql": {plain: plainMySQL, direct: directMySQL, connect: connectWith(plainMySQL), env: envMySQL,
		asAccount: withUser(" -u ", verbatim), framed: true, refuse: portrefusal.MySQL},
	"redis": {plain: plainRedis, direct: directRedis, connect: connectWith(plainRedis), env: envRedis, framed: true,
		refuse: portrefusal.Redis},
	"http": {plain: plainHTTP, direct: directHTTP, connect: connectWith(plainHTTP), refuse: portrefusal.HTTP},
	"ssh":  {plain: plainSSH, connect: connectSSH, refuse: portrefusal.SSH},
	"tcp":  {plain: plainTCP, connect: connectTCP},

	api.ProtocolKubernetes: {refuse: portrefusal.Kubernetes}, // kubernetes.go has its commands and variables
}

// programsFor returns the programs for a protocol. A newer agent can have protocols that this client does not know.
func programsFor(protocol string) program {
	if p, known := programs[protocol]; known {
		return p
	}
	return programs["tcp"]
}

// connectWith returns program.connect for a program that `curfew connect` starts.
func connectWith(plain func(host, port string) []Way) func(connect, service string) Way {
	return func(connect, service string) Way {
		w := plain("{host}", "{port}")[0]
		return Way{w.Program, connect + " " + service + " -- " + w.Line}
	}
}

// withUser returns program.asAccount for programs that take the user name with a flag. Escape is as for query.
func withUser(flag string, escape func(string) string) func(Way, string) string {
	return func(w Way, account string) string {
		if w.Program == "JDBC" { // each URL has parameters already
			return w.Line + "&" + query(escape, [][2]string{{"user", account}})
		}
		return w.Line + flag + Quote(account)
	}
}

// postgresDatabase returns the database that commands name. Without one, clients ask for a database with the name of the
// user, which few servers have. Each new server has the database postgres.
func postgresDatabase() string { return cmp.Or(os.Getenv("PGDATABASE"), "postgres") }

func jdbcPostgres(host, port string) string {
	return "jdbc:postgresql://" + net.JoinHostPort(host, port) + "/" + url.QueryEscape(postgresDatabase()) + "?"
}

// accountEnvPostgres keeps the user's own PGUSER if that names one of their accounts.
func accountEnvPostgres(a *Access) []Variable {
	user := os.Getenv("PGUSER")
	if !slices.Contains(a.AccountNames(), user) {
		user = a.Account()
	}
	return []Variable{{"PGUSER", user}, {"PGDATABASE", postgresDatabase()}}
}

func plainPostgres(host, port string) []Way {
	return localPostgres(host, port, "disable") // the way to the agent has TLS already
}

func localPostgres(host, port, sslmode string) []Way {
	dsn := "host=" + host + " port=" + port + " sslmode=" + sslmode + " dbname=" + quoteConninfo(postgresDatabase())
	return []Way{{"psql", "psql " + Quote(dsn)}, {"JDBC", jdbcPostgres(host, port) + "sslmode=" + sslmode}}
}

func directPostgres(host, port string, files keyPaths) []Way {
	settings := [][2]string{{"sslmode", files.sslmode()}, {"sslcert", files.cert}, {"sslkey", files.key}, {"sslrootcert", files.ca}}
	dsn := "host=" + host + " port=" + port + " channel_binding=disable" // with it, the agent would need the password
	for _, s := range settings {
		if s[1] != "" {
			dsn += " " + s[0] + "=" + quoteConninfo(s[1])
		}
	}
	dsn += " dbname=" + quoteConninfo(postgresDatabase())
	settings[2][1] = files.pkcs8 // the driver reads PEM only from 42.7.9 on
	return []Way{{"psql", "psql " + Quote(dsn)},
		{"JDBC", jdbcPostgres(host, port) + query(escapeForPgJDBC, settings)}}
}

func envPostgres(host, port string) []Variable {
	return []Variable{{"PGHOST", host}, {"PGPORT", port}, {"PGSSLMODE", "disable"}}
}

func directEnvPostgres(host, port string, files keyPaths) []Variable {
	vars := []Variable{{"PGHOST", host}, {"PGPORT", port}, {"PGSSLMODE", files.sslmode()}, {"PGSSLCERT", files.cert}, {"PGSSLKEY", files.key}}
	vars = append(vars, Variable{"PGCHANNELBINDING", "disable"})
	if files.ca != "" {
		vars = append(vars, Variable{"PGSSLROOTCERT", files.ca})
	}
	return vars
}

// sslmode returns the strictest sslmode of PostgreSQL that works.
func (f keyPaths) sslmode() string {
	if f.ca == "" {
		return "require"
	}
	return "verify-full"
}

func plainMySQL(host, port string) []Way {
	address := Quote("--host="+host) + " " + Quote("--port="+port)

	// Without TLS, the first login to MySQL 8 needs a public key for the password.
	return []Way{{"mariadb", "mariadb " + address + " --skip-ssl"},
		{"mysql", "mysql " + address + " --ssl-mode=DISABLED --get-server-public-key"},
		{"JDBC", "jdbc:mariadb://" + net.JoinHostPort(host, port) + "/?allowPublicKeyRetrieval=true"}}
}

func directMySQL(host, port string, files keyPaths) []Way {
	line := "mariadb --host=" + host + " --port=" + port + " " + Quote("--ssl-cert="+files.cert) + " " + Quote("--ssl-key="+files.key)
	mode, trust := "trust", "true"
	if files.ca != "" {
		line += " " + Quote("--ssl-ca="+files.ca) + " --ssl-verify-server-cert"
		mode, trust = "verify-full", ""
	}
	// The driver's version 2 knows useSsl and trustServerCertificate, and version 3 sslMode.
	return []Way{{"mariadb", line}, {"JDBC", "jdbc:mariadb://" + net.JoinHostPort(host, port) + "/?" + query(verbatim, [][2]string{
		{"useSsl", "true"}, {"trustServerCertificate", trust}, {"sslMode", mode}, {"serverSslCert", files.ca}, {"keyStore", files.pkcs12}, {"keyStoreType", "PKCS12"}, {"keyStorePassword", PKCS12Password}})}}
}

func envMySQL(host, port string) []Variable {
	return []Variable{{"MYSQL_HOST", host}, {"MYSQL_TCP_PORT", port}}
}

func plainRedis(host, port string) []Way {
	return []Way{{"redis-cli", "redis-cli -h " + Quote(host) + " -p " + Quote(port)},
		{"URL", "redis://" + net.JoinHostPort(host, port)}}
}

func directRedis(host, port string, files keyPaths) []Way {
	line := "redis-cli -h " + host + " -p " + port + " --tls --cert " + Quote(files.cert) + " --key " + Quote(files.key)
	if files.ca == "" {
		return []Way{{"redis-cli", line + " --insecure"}}
	}
	return []Way{{"redis-cli", line + " --cacert " + Quote(files.ca)}}
}

// envRedis returns a URL, because redis-cli has no variable for the address.
func envRedis(host, port string) []Variable {
	return []Variable{{"REDIS_URL", "redis://" + net.JoinHostPort(host, port)}}
}

func plainHTTP(host, port string) []Way {
	site := "http://" + net.JoinHostPort(host, port) + "/"
	return []Way{{"curl", curlProgram() + " " + Quote(site)}, {"git", "git clone " + Quote(site+"REPOSITORY")}}
}

// curlProgram returns the command that starts curl. In PowerShell 5, the bare name is an alias of Invoke-WebRequest.
func curlProgram() string {
	if runtime.GOOS == "windows" {
		return "curl.exe"
	}
	return "curl"
}

func directHTTP(host, port string, files keyPaths) []Way {
	curl := curlProgram() + " --cert " + Quote(files.cert) + " --key " + Quote(files.key)
	git := "git clone -c " + Quote("http.sslCert="+files.cert) + " -c " + Quote("http.sslKey="+files.key)
	if files.ca != "" {
		curl += " --cacert " + Quote(files.ca)
		git += " -c " + Quote("http.sslCAInfo="+files.ca)
	}
	site := siteOf(host, port)
	return []Way{{"curl", curl + " " + Quote(site)}, {"git", git + " " + Quote(site+"REPOSITORY")}}
}

// siteOf returns the address of a web application.
func siteOf(host, port string) string {
	if port == "443" {
		return "https://" + host + "/"
	}
	return "https://" + net.JoinHostPort(host, port) + "/"
}

func plainSSH(host, port string) []Way { return []Way{{"ssh", "ssh -p " + port + " " + host}} }

func connectSSH(connect, service string) Way {
	return Way{"ssh", "ssh -o ProxyCommand=" + Quote(connect+" --stdio "+service) + " " + service}
}

func plainTCP(host, port string) []Way { return []Way{{"any", net.JoinHostPort(host, port)}} }

func connectTCP(connect, service string) Way { return Way{"any", connect + " " + service} }

// query returns the parameters of a JDBC URL, without empty ones. Escape writes a value as the driver reads it.
func query(escape func(string) string, parameters [][2]string) string {
	var parts []string
	for _, p := range parameters {
		if p[1] != "" {
			parts = append(parts, p[0]+"="+escape(p[1]))
		}
	}
	return strings.Join(parts, "&")
}

func escapeForPgJDBC(value string) string {
	return strings.ReplaceAll(url.QueryEscape(value), "%2F", "/")
}

// verbatim is the escape for MariaDB's driver, which decodes nothing. So it can read no value with an ampersand.
func verbatim(value string) string { return value }

// quoteConninfo quotes a value for libpq (PostgreSQL documentation, "Connection Strings").
func quoteConninfo(s string) string {
	if !strings.ContainsAny(s, ` '\`) {
		return s
	}
	return "'" + strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(s) + "'"
}

// Quote quotes a word for a shell, if necessary.
func Quote(s string) string { return shell.Quote(s) }
