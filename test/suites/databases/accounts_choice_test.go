// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

const (
	ownerForbidden = `you aren't allowed to use db as "owner". Your accounts: reader.`
	accountIsFixed = "this connection can't switch accounts"
)

func testUserNameChoosesTheAccount(t *testing.T, f *accountFixture) {
	for _, c := range f.interns {
		c.asking(owner).wantRefusal(t, ownerForbidden)
		c.as(peers.Admin).wantAccount(t, reader) // the server knows this user and password, but the service does not
	}
	c := f.dbas[0]
	c.asking(reader).wantAccount(t, reader)
	c.asking(owner).wantAccount(t, owner)
	if f.protocol == "redis" {
		c.as(peers.Admin).wantAccount(t, reader)
	} else {
		c.as(peers.Admin).wantRefusal(t, "Your accounts: reader, owner.")
	}
}

// testUnknownDatabaseIsTheUsersError checks that Curfew does not send the user to the operator.
func testUnknownDatabaseIsTheUsersError(t *testing.T, f *accountFixture) {
	cmd := f.command(t, f.interns[0], "SELECT 1")
	for i, arg := range cmd.Args {
		cmd.Args[i] = strings.Replace(arg, "shop", "typo", 1)
	}

	want := "typo"
	if f.name == "pgbouncer" { // its rules list the accounts' databases
		want = "login rejected"
	}
	if got := start(t, cmd).finish(t); !strings.Contains(got, want) || strings.Contains(got, "administrator") {
		t.Error(got)
	}
}

// testSecondUserParameterGivesNoAccount has a StartupMessage with two users. A server would take the last.
func testSecondUserParameterGivesNoAccount(t *testing.T, f *accountFixture) {
	c := f.interns[1]
	if got := startUpAs(t, c, reader); got != reader {
		t.Fatalf("one user: %s", got)
	}
	for _, users := range [][]string{{reader, owner}, {owner, reader}, {reader, peers.Admin.User}} {
		if got := startUpAs(t, c, users...); got != reader && !strings.HasPrefix(got, "curfew: ") {
			t.Errorf("%q: %s", users, got)
		}
	}
}

// startUpAs sends a StartupMessage with a parameter for each user. It returns the account, or the error's message.
func startUpAs(t *testing.T, c *client, users ...string) string {
	conn, body := c.dial(t), "\x00\x03\x00\x00database\x00shop\x00"
	for _, user := range users {
		body += "user\x00" + user + "\x00"
	}
	conn.send(string(binary.BigEndian.AppendUint32(nil, uint32(len(body)+5))) + body + "\x00")
	for frontend := pgproto3.NewFrontend(conn, conn); ; {
		message, err := frontend.Receive()
		conn.check(err)
		switch m := message.(type) {
		case *pgproto3.ErrorResponse:
			return m.Message
		case *pgproto3.DataRow:
			return string(m.Values[0])
		case *pgproto3.ReadyForQuery:
			frontend.Send(&pgproto3.Query{String: whoAmI["postgres"]})
			conn.check(frontend.Flush())
		}
	}
}

// testChangeUserIsRefused changes to a user whose password the person knows.
func testChangeUserIsRefused(t *testing.T, f *accountFixture) {
	for _, c := range f.interns {
		args := []string{"programs/change_user.py", c.port, c.keys, reader + ":", "alice:" + peers.Alice.Password}
		if got := start(t, command(t, "/usr/bin/python3", args)).finish(t); !strings.HasPrefix(got, "error ") {
			t.Errorf("%s: %q", c.cell, got)
		}
		compressed := c.command(t, c, "SHOW STATUS LIKE 'Compression'")
		compressed.Args = append(compressed.Args, "--compress")
		if got := start(t, compressed).finish(t); !strings.Contains(got, "Compression\tOFF") {
			t.Errorf("%s: compression would hide the command: %q", c.cell, got)
		}
	}
	packet := func(body string) string {
		return string(binary.LittleEndian.AppendUint32(nil, uint32(len(body)))) + body
	}
	changeUser := packet("\x11alice\x00\x00shop\x00\x2d\x00mysql_native_password\x00")
	c := f.interns[0]
	for name, before := range map[string]string{
		"alone":                   "",
		"behind a query":          packet("\x03DO 1"),
		"behind a strange packet": packet("\x63"),
	} {
		conn := logInToMySQL(t, c, 0)
		conn.send(before + changeUser)
		for p := conn.read(); !strings.Contains(p, accountIsFixed); p = conn.read() {
			if p[0] == 0xfe || strings.Contains(p, "Access denied") {
				t.Fatalf("%s: the server has got the command: %q", name, p)
			}
		}
	}
}

// testUploadHidesNoCommand has an upload whose packet is out of order. MariaDB would take its body for commands.
func testUploadHidesNoCommand(t *testing.T, f *accountFixture) {
	f.admin().mustRun(t, "SET GLOBAL local_infile = 1", "CREATE TABLE loaded (n int)")
	defer f.admin().mustRun(t, "DROP TABLE loaded")
	const hidden = "\x03INSERT INTO loaded VALUES (666)"
	conn := logInToMySQL(t, f.dbas[0].asking(owner), 0)
	conn.play([]string{myLoad})
	conn.write(0, "\x03"+myLoad)
	conn.read()
	conn.write(9, "\x01\x00\x00\x63"+string(binary.LittleEndian.AppendUint32(nil, uint32(len(hidden))))+hidden)
	_, _ = io.WriteString(conn, "\x01\x00\x00\x00\x01") // COM_QUIT, if the connection is still open
	_, _ = probe.ReadToEnd(t, conn)
	if got := f.admin().mustRun(t, "SELECT sum(n) FROM loaded"); got != "3" {
		t.Errorf("the table has the sum %s, want that of the first upload", got)
	}
}

// redisCommand encodes a command as clients do.
func redisCommand(line string) string {
	words := strings.Fields(line)
	text := fmt.Sprintf("*%d\r\n", len(words))
	for _, word := range words {
		text += fmt.Sprintf("$%d\r\n%s\r\n", len(word), word)
	}
	return text
}

// talkToRedis sends commands in a pipeline, and then asks for the account. It returns the replies up to that answer, or
// up to the end of the connection.
func talkToRedis(t *testing.T, c *client, commands string) (replies string) {
	conn := c.dial(t)
	conn.send(commands + redisCommand("ACL WHOAMI") + redisCommand("ECHO the-end"))
	for lines := bufio.NewReader(conn); !strings.HasSuffix(replies, "the-end\r\n"); {
		line, err := lines.ReadString('\n')
		if err == io.EOF {
			break
		}
		conn.check(err)
		replies += line
	}
	return replies
}

// testRedisKeepsTheAccount has a person who may use both accounts, on connections that begin as reader.
func testRedisKeepsTheAccount(t *testing.T, f *accountFixture) {
	c, ping := f.dbas[1], redisCommand("PING")
	otherUser := regexp.MustCompile(`(?m)^(owner|dba|default|\+RESET|-NOAUTH.*)\r$`)
	for _, commands := range []string{
		redisCommand("RESET"), ping + redisCommand("reset"), ping + "ReSeT\r\n",
		ping + redisCommand("AUTH owner x"), ping + "auth owner x\r\n", ping + redisCommand("HELLO 3 AUTH owner x"),
		ping + redisCommand("HELLO 2 SETNAME a AUTH owner x"), redisCommand("MULTI") + redisCommand("RESET"),
	} {
		if got := talkToRedis(t, c, commands); !strings.Contains(got, accountIsFixed) || otherUser.MatchString(got) {
			t.Errorf("%q: %q", commands, got)
		}
	}
	// The server would read this as RESET.
	if got := talkToRedis(t, c, ping+`"\x52ESET"`+"\n"); !strings.HasSuffix(got, "Use a client that speaks RESP.\r\n") {
		t.Errorf("a name with escapes: %q", got)
	}

	relayed := c.dial(t)
	relayed.send(ping)
	_, err := io.ReadFull(relayed, make([]byte, len("+PONG\r\n")))
	relayed.check(err)
	relayed.send(`"\x52ESET"` + "\n")
	if got, _ := probe.ReadToEnd(t, relayed); !strings.HasSuffix(string(got), "Use a client that speaks RESP.\r\n") {
		t.Errorf("the same after the first command: %q", got)
	}

	asAdmin := fmt.Sprintf("AUTH %s %s", peers.Admin.User, peers.Admin.Password)
	for _, commands := range []string{
		ping + redisCommand(asAdmin), ping + asAdmin + "\r\n", ping + redisCommand("HELLO 3 "+asAdmin),
		redisCommand("HELLO 3 AUTH reader x " + asAdmin),
	} {
		if got := talkToRedis(t, c, commands); otherUser.MatchString(got) {
			t.Errorf("%q: %q", commands, got)
		}
	}
	for commands, account := range map[string]string{
		redisCommand("HELLO 3 AUTH owner x"):                        owner,
		redisCommand("HELLO 3 AUTH default x"):                      reader,
		redisCommand("AUTH owner x") + redisCommand("AUTH owner y"): owner,
		ping + redisCommand("AUTH x"):                               reader,
	} {
		if got := talkToRedis(t, c, commands); !strings.Contains(got, "\n"+account+"\r\n") || strings.Contains(got, "\n-") {
			t.Errorf("%q: got %q, want the account %s", commands, got, account)
		}
	}
}
