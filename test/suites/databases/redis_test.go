// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// In Redis, an empty list is the lock: BLMOVE waits for an element.
var redisDialect = &dialect{
	protocol: "redis", gateway: true, command: redisCLI,
	schema: []string{"SETRANGE large 5000000 end"}, denied: `WRONGPASS.*`,
	queries: []query{
		{"account", []string{"ACL WHOAMI"}, `^default$`},
		{"version", []string{"EVAL return(redis.call('info'):match('redis_version:%S+')) 0"}, `^redis_version:\d`},
		{"error", []string{"LLEN large"}, `^WRONGTYPE`},
		{"other database", []string{"SELECT 1", "SET large 1", "DEL large", "SELECT 0", "EXISTS large"}, `^OK\nOK\n1\nOK\n1$`},
		{"transaction", []string{"MULTI", "ECHO a", "ECHO b", "EXEC"}, `QUEUED\na\nb$`},
		{"large value", []string{"GET large"}, `^\x00`},
	},
	reset: "DEL todo done", lock: "ECHO locked", unlock: "RPUSH todo job",
	write: "BLMOVE todo done LEFT RIGHT 0", writers: "INFO clients", written: "LLEN done",
}

// redisCLI takes one statement as arguments, and several on its standard input.
func redisCLI(t *testing.T, c *client, statements ...string) *exec.Cmd {
	args := []string{"-h", c.host, "-p", c.port}
	if c.port == "" {
		args = []string{"-s", c.host}
	}
	if c.account.User != "" && c.account.User != peers.Alice.User { // Alice has the default user
		args = append(args, "--user", c.account.User)
	}
	if c.keys != "" {
		args = append(args, "--tls", "--cert", c.keyFile("cert.pem"), "--key", c.keyFile("key.pem"), "--cacert", c.keyFile("ca.pem"))
	}
	if c.serverName != "" {
		args = append(args, "--sni", c.serverName)
	}
	cmd := command(t, "redis-cli", args)
	if c.account.Password != "" {
		cmd.Env = append(cmd.Env, "REDISCLI_AUTH="+c.account.Password)
	}
	if len(statements) == 1 {
		cmd.Args = append(cmd.Args, strings.Fields(statements[0])...)
	} else if len(statements) > 1 {
		cmd.Stdin = strings.NewReader(strings.Join(statements, "\n") + "\n")
	}
	return cmd
}
