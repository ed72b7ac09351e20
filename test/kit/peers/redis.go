// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"os/exec"
	"strconv"
	"testing"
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

func startRedis(t testing.TB, args ...string) string {
	t.Helper()
	port := FreePort(t)
	p := Start(t, exec.Command(Find(t, "redis-server"), append([]string{"--port", strconv.Itoa(port), "--bind", "127.0.0.1",
		"--save", "", "--appendonly", "no", "--dir", t.TempDir()}, args...)...))
	p.WaitDial(t, loopback(port))
	return loopback(port)
}
