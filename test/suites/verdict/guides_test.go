// SPDX-License-Identifier: Apache-2.0

package verdict

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

var (
	// varying matches IDs, numbers, times and addresses. Counts of one digit stay.
	varying  = regexp.MustCompile(`\b([0-9a-z]{10}|[0-9a-z]{12})\b|ID \d+|[\d.]+ m?s\b|\b\d[\w.:µ-]+( ago)?|\bnow\b`)
	argument = regexp.MustCompile(`"([^"]*)"|(\S+)`)
)

func normalized(output string) string {
	return strings.Join(strings.Fields(varying.ReplaceAllString(output, "N")), " ")
}

// follow runs the commands in a section of a guide, and compares their output and their exit code.
func follow(t *testing.T, agent *harness.Agent, page, heading string, code int) {
	t.Helper()
	for _, block := range kit.ManualBlocks(t, "docs/"+page, heading, "console") {
		command, shown, _ := strings.Cut(strings.TrimPrefix(block, "$ curfew "), "\n")
		if list, _ := agent.Control.Connections(t.Context(), control.ConnectionFilter{}); len(list) > 0 {
			command = strings.Replace(command, "4821930017", fmt.Sprint(list[0].ID), 1)
		}
		var args []string
		for _, match := range argument.FindAllStringSubmatch(command, -1) {
			args = append(args, cmp.Or(match[1], match[2]))
		}

		res := agent.Screen(t, args...)
		got := strings.ReplaceAll(res.Stdout, agent.Name, "gw")
		if normalized(got) != normalized(shown) || res.Code != code {
			t.Errorf("%s shows:\n%sbut the command exits with %d, and prints:\n%s", page, block, res.Code, got)
		}
	}
}

func TestGuidesOnKills(t *testing.T) {
	t.Parallel()
	server := peers.MariaDB(t)
	direct := openDatabase(t, server, func(*mysql.Config) {})
	shop := fmt.Sprint("127.0.0.1:", peers.FreePort(t))
	archive := fmt.Sprint("127.0.0.1:", peers.FreePort(t))
	d := sso.Deploy(t, fmt.Sprintf(`
  - {name: shop, protocol: mysql, listen: [%[2]q], upstream: %[1]q, allow: 'true', cancel_as: {user: alice, password_file: %[4]s}}
  - {name: archive, protocol: mysql, listen: [%[3]q], upstream: %[1]q, allow: 'true'}
`, server, shop, archive, peers.Alice.PasswordFile(t)), "", "")
	agent := d.Agent
	kit.Check(t, d.Provider.SetClaims("alice", alicesClaims))

	work := func(service, label string) {
		alice := sso.SignedIn(t, agent, "alice")
		db := openDatabase(t, service, func(c *mysql.Config) { c.TLS = alice.Credentials(t).TLS(t, "127.0.0.1") })
		sleepAt(t, db, direct, label)
	}

	work(shop, "stolen")
	follow(t, agent, "guides/stolen-laptop.md", "Steps", 0)

	work(shop, "runaway")
	follow(t, agent, "guides/kills.md", "Kill sessions", 0)
	follow(t, agent, "guides/kills.md", "Close one connection", 0)
	follow(t, agent, "guides/kills.md", "Locks", 0)

	work(archive, "unstoppable")
	follow(t, agent, "reference/kill-results.md", "A statement may still be running", 3)
}
