// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"fmt"
	"os/exec"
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

// The servers that test/scripts/setup.sh installs from conda-forge. Debian's Redis takes no user from a certificate.
const (
	newRedisServer = "/opt/curfew-test-redis/bin/redis-server"
	valkeyServer   = "/opt/curfew-test-valkey/bin/valkey-server"
)

// TrustingRedis starts Redis 8 with the settings for an authority. Its only other user is Admin.
func TrustingRedis(t testing.TB, show Show) *Trusting {
	t.Helper()
	return startTrustingRedis(t, Find(t, newRedisServer), show)
}

// TrustingValkey is TrustingRedis with Valkey.
func TrustingValkey(t testing.TB, show Show) *Trusting {
	t.Helper()
	return startTrustingRedis(t, Find(t, valkeyServer), show)
}

func startTrustingRedis(t testing.TB, program string, show Show) *Trusting {
	t.Helper()
	s, parts := newTrusting(t, "root", show)
	cert, key, ca := s.dir.certificate(t)
	port, tlsPort := FreePort(t), FreePort(t)
	s.Database, s.AdminAddr = Database{loopback(port), loopback(tlsPort), ca}, s.dir.file("s")
	config := fmt.Sprintf("port %d\nuser %s on >%s ~* &* +@all\n", port, Admin.User, Admin.Password)
	p := Start(t, s.dir.command(program, s.dir.write(t, "redis.conf", config+parts.get(t, "redis.conf")),
		"--bind", "127.0.0.1", "--unixsocket", s.AdminAddr, "--save", "",
		"--tls-port", strconv.Itoa(tlsPort), "--tls-cert-file", cert, "--tls-key-file", key))
	s.reload = func(t testing.TB) {
		s.dir.run(t, Find(t, "redis-cli"), "-e", "-s", s.AdminAddr, "--user", Admin.User, "--pass", Admin.Password,
			"CONFIG", "SET", "tls-ca-cert-file", s.dir.file(AuthorityFile))
	}
	kit.Eventually(t, "the server to be ready", func() bool { return strings.Contains(p.Output(), "Ready to accept") })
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
