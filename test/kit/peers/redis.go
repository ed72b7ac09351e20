// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// Redis starts a Redis server without persistence and returns its address.
func Redis(t testing.TB) string {
	t.Helper()
	return startRedis(t)
}

// SecureRedis starts Redis as a Database.
func SecureRedis(t testing.TB) Database {
	t.Helper()
	cert, key, ca := newServerDir(t, "root").certificate(t)
	port := FreePort(t)
	addr := startRedis(t, "--requirepass", Alice.Password, "--tls-port", strconv.Itoa(port), "--tls-auth-clients", "no",
		"--tls-cert-file", cert, "--tls-key-file", key)
	return Database{addr, loopback(port), ca}
}

// The servers that test/kit/scripts/setup.sh installs from conda-forge. Debian's Redis takes no user from a certificate.
const (
	NewRedisServer = "/opt/curfew-test-redis/bin/redis-server"
	valkeyServer   = "/opt/curfew-test-valkey/bin/valkey-server"
)

// TrustingRedis starts Redis 8 with the settings for an authority. Its other users are Admin, and the default user
// with Alice's password.
func TrustingRedis(t testing.TB, show Show) *Trusting {
	t.Helper()
	return startTrustingRedis(t, Find(t, NewRedisServer), "no", show)
}

// TrustingValkey is TrustingRedis with Valkey. Its TLS port has always insisted on a certificate.
func TrustingValkey(t testing.TB, show Show) *Trusting {
	t.Helper()
	return startTrustingRedis(t, Find(t, valkeyServer), "yes", show)
}

func startTrustingRedis(t testing.TB, program, authClients string, show Show) *Trusting {
	t.Helper()
	s, parts := newTrusting(t, "root", show)
	cert, key, ca := s.dir.certificate(t)
	port, tlsPort := FreePort(t), FreePort(t)
	s.Database, s.AdminAddr = Database{loopback(port), loopback(tlsPort), ca}, s.dir.file("s")
	other := s.dir.otherAuthority(t)
	config := fmt.Sprintf("port %d\nrequirepass %s\ntls-auth-clients %s\ntls-ca-cert-file %q\n", port, Alice.Password,
		authClients, "../"+filepath.Base(other.ca))
	config += "dir " + s.dir.file("data") + "\n"
	s.dir.run(t, "mkdir", "data")
	config += fmt.Sprintf("user %s on >%s ~* &* +@all\n", Admin.User, Admin.Password)
	config += fmt.Sprintf("user %s on >%s ~* +@read +@connection (~* +config|get)\n", Namesake.User, Namesake.Password)
	p := Start(t, s.dir.command(program, s.dir.write(t, "redis.conf", config),
		"--bind", "127.0.0.1", "--unixsocket", s.AdminAddr, "--save", "",
		"--tls-port", strconv.Itoa(tlsPort), "--tls-cert-file", cert, "--tls-key-file", key))
	kit.Eventually(t, "the server to be ready", func() bool { return strings.Contains(p.Output(), "Ready to accept") })

	cli := Find(t, "redis-cli")
	admin := []string{"-e", "-s", s.AdminAddr, "--no-auth-warning", "--user", Admin.User, "--pass", Admin.Password}
	run := func(t testing.TB, commands string) {
		for line := range strings.Lines(strings.TrimSpace(commands)) {
			s.dir.run(t, cli, slices.Concat(admin, strings.Fields(line))...)
		}
	}
	s.reload = func(t testing.TB) { run(t, "CONFIG SET tls-ca-cert-file "+s.dir.file(AuthorityFile)) }

	app := func(port int, options ...string) application {
		login := []string{cli, "-p", strconv.Itoa(port), "--no-auth-warning", "--pass", Alice.Password}
		return application{append(login, options...), "CLIENT ID"}
	}
	applications := []application{app(port), app(tlsPort, "--tls", "--cacert", ca, "--cert", other.cert, "--key", other.key)}
	if authClients == "no" {
		applications = append(applications, app(tlsPort, "--tls", "--cacert", ca))
	}

	whileInUse(t, applications, func() {
		s.dir.keepAuthorities(t, parts, "redis-cli", cli+" "+strings.Join(admin, " "))
		for line := range strings.Lines(parts.get(t, "new-users")) {
			if !slices.Contains(strings.Fields(line), Namesake.User) {
				run(t, line)
			}
		}
		run(t, parts.get(t, "redis-cli"))
		if authClients == "no" {
			run(t, parts.get(t, "tls-auth-clients"))
		}
		run(t, parts.get(t, "save"))
	})
	return s
}

func startRedis(t testing.TB, args ...string) string {
	t.Helper()
	port := FreePort(t)
	p := Start(t, exec.Command(Find(t, "redis-server"), append([]string{"--port", strconv.Itoa(port), "--bind", "127.0.0.1",
		"--save", "", "--appendonly", "no", "--dir", t.TempDir()}, args...)...))
	p.WaitDial(t, loopback(port))
	return loopback(port)
}
