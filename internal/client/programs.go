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

// program describes the usual programs for a protocol.
type program struct {
	commands
	userFlag string           // gives a command its user name; empty: it takes none
	refuse   portrefusal.Func // nil: the protocol has no words for that
	framed   bool             // the protocol marks the end of each message, so programs notice one that is cut short
}

// commands says how programs are called, and which environment variables they read. Both results are nil if the
// programs cannot reach the endpoint that way.
type commands interface {
	ways(endpoint) []Way
	env(endpoint) []Variable
}

// endpoint is an address at which programs reach a service.
type endpoint struct {
	host, port string
	files      *keyPaths // for TLS with the user's key; nil at a local port, which has no TLS
	// With passthrough, the agent has no TLS to the server, so the commands keep the program's own.
	passthrough bool
}

// programs has the programs for each protocol.
var programs = map[string]program{
	"postgres": {commands: postgresCommands{}, userFlag: " -U ", framed: true, refuse: portrefusal.Postgres},
	"mysql":    {commands: mysqlCommands{}, userFlag: " -u ", framed: true, refuse: portrefusal.MySQL},
	"redis":    {commands: redisCommands{}, framed: true, refuse: portrefusal.Redis},
	"mongodb":  {commands: mongoDBCommands{}, framed: true, refuse: portrefusal.MongoDB},
	"http":     {commands: httpCommands{}, refuse: portrefusal.HTTP},
	"ssh":      {commands: sshCommands{}, refuse: portrefusal.SSH},
	"tcp":      {commands: tcpCommands{}},

	api.ProtocolKubernetes: {commands: tcpCommands{}, refuse: portrefusal.Kubernetes}, // see kubernetes.go
}

// programsFor returns the programs for a protocol. A newer agent can have protocols that this client does not know.
func programsFor(protocol string) program {
	if p, known := programs[protocol]; known {
		return p
	}
	return programs["tcp"]
}

// throughConnect returns the way with `curfew connect`, which is given with its flags.
func (p program) throughConnect(connect string, s api.Service) Way {
	switch p.commands.(type) {
	case sshCommands:
		return Way{"ssh", "ssh -o ProxyCommand=" + Quote(connect+" --stdio "+s.Name) + " " + s.Name}
	case tcpCommands:
		return Way{"any", connect + " " + s.Name}
	}

	w := p.ways(endpoint{host: "{host}", port: "{port}", passthrough: s.Passthrough})[0]
	return Way{w.Program, connect + " " + s.Name + " -- " + w.Line}
}

// asAccount returns the line of a way with a user name.
func (p program) asAccount(w Way, account string) string {
	switch {
	case p.userFlag == "":
		return w.Line
	case w.Program != "JDBC":
		return w.Line + p.userFlag + Quote(account)
	case p.commands == postgresCommands{}:
		account = escapeForPgJDBC(account)
	}
	return w.Line + "&user=" + account // each URL has parameters already
}

type (
	postgresCommands struct{}
	mysqlCommands    struct{}
	redisCommands    struct{}
	mongoDBCommands  struct{}
	httpCommands     struct{}
	sshCommands      struct{}
	tcpCommands      struct{}
)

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

// localSSLMode returns the sslmode for a local port. With passthrough, that is the user's PGSSLMODE if it demands TLS,
// and otherwise libpq's default, because the variable can still say "disable" for another service.
func (e endpoint) localSSLMode() string {
	if !e.passthrough {
		return "disable" // the way to the agent has TLS already
	}
	if mode := os.Getenv("PGSSLMODE"); slices.Contains([]string{"require", "verify-ca", "verify-full"}, mode) {
		return mode
	}
	return "prefer"
}

func (postgresCommands) ways(e endpoint) []Way {
	if e.files != nil {
		return directPostgres(e.host, e.port, *e.files)
	}

	sslmode := e.localSSLMode()
	dsn := "host=" + e.host + " port=" + e.port + " sslmode=" + sslmode + " dbname=" + quoteConninfo(postgresDatabase())
	return []Way{{"psql", "psql " + Quote(dsn)}, {"JDBC", jdbcPostgres(e.host, e.port) + "sslmode=" + sslmode}}
}

func directPostgres(host, port string, files keyPaths) []Way {
	settings := [][2]string{{"sslmode", files.sslmode()}, {"sslcert", files.cert}, {"sslkey", files.key}, {"sslrootcert", files.ca}}
	var dsn strings.Builder
	dsn.WriteString("host=" + host + " port=" + port + " channel_binding=disable") // with it, the agent would need the password
	for _, s := range settings {
		if s[1] != "" {
			dsn.WriteString(" " + s[0] + "=" + quoteConninfo(s[1]))
		}
	}
	dsn.WriteString(" dbname=" + quoteConninfo(postgresDatabase()))
	settings[2][1] = files.pkcs8 // the driver reads PEM only from 42.7.9 on
	return []Way{{"psql", "psql " + Quote(dsn.String())},
		{"JDBC", jdbcPostgres(host, port) + query(escapeForPgJDBC, settings)}}
}

func (postgresCommands) env(e endpoint) []Variable {
	vars := []Variable{{"PGHOST", e.host}, {"PGPORT", e.port}}
	if e.files == nil {
		return append(vars, Variable{"PGSSLMODE", e.localSSLMode()})
	}

	vars = append(vars, []Variable{{"PGSSLMODE", e.files.sslmode()}, {"PGSSLCERT", e.files.cert}, {"PGSSLKEY", e.files.key},
		{"PGCHANNELBINDING", "disable"}}...)
	if e.files.ca != "" {
		vars = append(vars, Variable{"PGSSLROOTCERT", e.files.ca})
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

func (mysqlCommands) ways(e endpoint) []Way {
	if e.files != nil {
		return directMySQL(e.host, e.port, *e.files)
	}

	jdbc := "jdbc:mariadb://" + net.JoinHostPort(e.host, e.port)
	if e.passthrough {
		address := " --host=" + e.host + " --port=" + e.port
		return []Way{{"mariadb", "mariadb" + address + " --ssl"}, {"mysql", "mysql" + address},
			{"JDBC", jdbc + "/?useSsl=true&trustServerCertificate=true&sslMode=trust"}}
	}

	// Without TLS, the first login to MySQL 8 needs a public key for the password.
	address := Quote("--host="+e.host) + " " + Quote("--port="+e.port)
	return []Way{{"mariadb", "mariadb " + address + " --skip-ssl"},
		{"mysql", "mysql " + address + " --ssl-mode=DISABLED --get-server-public-key"},
		{"JDBC", jdbc + "/?allowPublicKeyRetrieval=true"}}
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

func (mysqlCommands) env(e endpoint) []Variable {
	if e.files != nil {
		return nil
	}
	return []Variable{{"MYSQL_HOST", e.host}, {"MYSQL_TCP_PORT", e.port}}
}

func (redisCommands) ways(e endpoint) []Way {
	if e.files != nil {
		return directRedis(e.host, e.port, *e.files)
	}
	return []Way{{"redis-cli", "redis-cli -h " + Quote(e.host) + " -p " + Quote(e.port)},
		{"URL", "redis://" + net.JoinHostPort(e.host, e.port)}}
}

func directRedis(host, port string, files keyPaths) []Way {
	line := "redis-cli -h " + host + " -p " + port + " --tls --cert " + Quote(files.cert) + " --key " + Quote(files.key)
	if files.ca == "" {
		return []Way{{"redis-cli", line + " --insecure"}}
	}
	return []Way{{"redis-cli", line + " --cacert " + Quote(files.ca)}}
}

// env returns a URL, because redis-cli has no variable for the address.
func (redisCommands) env(e endpoint) []Variable {
	if e.files != nil {
		return nil
	}
	return []Variable{{"REDIS_URL", "redis://" + net.JoinHostPort(e.host, e.port)}}
}

// mongoDBURL has directConnection, without which a driver would look for the replica set's own addresses.
func mongoDBURL(e endpoint) string {
	return "mongodb://" + net.JoinHostPort(e.host, e.port) + "/?directConnection=true"
}

// ways has none with the user's key, because drivers need the key and the certificate in one file.
func (mongoDBCommands) ways(e endpoint) []Way {
	if e.files != nil {
		return nil
	}
	return []Way{{"mongosh", "mongosh " + Quote(mongoDBURL(e))}, {"URL", mongoDBURL(e)}}
}

func (mongoDBCommands) env(e endpoint) []Variable {
	if e.files != nil {
		return nil
	}
	return []Variable{{"MONGODB_URI", mongoDBURL(e)}}
}

func (httpCommands) env(endpoint) []Variable { return nil }

func (httpCommands) ways(e endpoint) []Way {
	if e.files != nil {
		return directHTTP(e.host, e.port, *e.files)
	}
	site := "http://" + net.JoinHostPort(e.host, e.port) + "/"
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

func (sshCommands) env(endpoint) []Variable { return nil }

func (sshCommands) ways(e endpoint) []Way {
	if e.files != nil {
		return nil
	}
	return []Way{{"ssh", "ssh -p " + e.port + " " + e.host}}
}

func (tcpCommands) env(endpoint) []Variable { return nil }

func (tcpCommands) ways(e endpoint) []Way {
	if e.files != nil {
		return nil
	}
	return []Way{{"any", net.JoinHostPort(e.host, e.port)}}
}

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
