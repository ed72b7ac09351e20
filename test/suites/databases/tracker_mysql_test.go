// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"crypto/sha1"
	"crypto/subtle"
	"encoding/binary"
	"fmt"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// Capabilities that change responses. A server ignores those that it has not offered.
const (
	myBasic        = 0x000fa28c // protocol 4.1 with a database, plugins, local files, and several statements and results
	myTLS          = 1 << 11
	mySessionTrack = 1 << 23
	myDeprecateEOF = 1 << 24
	myLessMetadata = 1<<25 | 1<<36         // MySQL's is optional, and MariaDB's is cached
	myMariaDB      = 1<<32 | 1<<34 | 1<<35 // progress, bulk operations, extended types
)

// A step of these scripts is SQL or a command. "$id" is the last prepared statement, and "!" marks a step that fails.
const (
	myPrepare = "\x16"
	myExecute = "\x17$id\x00\x01\x00\x00\x00"
	myCursor  = "\x17$id\x01\x01\x00\x00\x00"
	myFetch   = "\x1c$id\x02\x00\x00\x00"
	myRows    = "SELECT NULL UNION SELECT '' UNION SELECT 'a'"
	myLoad    = "LOAD DATA LOCAL INFILE 'f' INTO TABLE loaded"
)

// myLockRow blocks, because the administrator holds that row. SLEEP would not do: it ends by itself once the client has
// gone, and MariaDB often takes two seconds to kill one sleeper among many.
const myLockRow = "UPDATE held SET n = n + 1"

var mysqlSchema = []string{
	"SET GLOBAL local_infile = 1",
	"CREATE TABLE loaded (n int)",
	"CREATE TABLE held AS SELECT 0 AS n",
	"CREATE PROCEDURE twice() BEGIN SELECT 2; " + myRows + "; END",
	"CREATE PROCEDURE with_cursor(m text) BEGIN DECLARE n int; DECLARE c CURSOR FOR SELECT 7; " +
		"OPEN c; FETCH c INTO n; SELECT m, n; CLOSE c; SELECT m, n; END",
	"CREATE PROCEDURE with_out(OUT n int) BEGIN DECLARE c CURSOR FOR SELECT 7; OPEN c; FETCH c INTO n; END",
	"CREATE FUNCTION seven() RETURNS int DETERMINISTIC BEGIN DECLARE n int; DECLARE c CURSOR FOR SELECT 7; " +
		"OPEN c; FETCH c INTO n; RETURN n; END",
}

var mysqlScripts = [][]string{
	{"results", myRows, "SELECT 2 LIMIT 0", "SELECT 2" + strings.Repeat(", 2", 300), "USE shop", "CHECK TABLE loaded"},
	{"errors", "!nonsense", "!SELECT 2; SELECT (" + myRows + "); SELECT 3", "!\x16nonsense", "!\x63"},
	{"several results", "DO 2; SELECT 2; SET NAMES latin1; " + myRows, "CALL twice()"},
	{"procedure with a cursor", "CALL with_cursor(NULL)"},
	{"procedure with a cursor and an empty text", "CALL with_cursor(''); SELECT ''"},
	{"function with a cursor", "SELECT '' FROM counter WHERE seven() = 7",
		myPrepare + "SELECT seven() FROM counter WHERE seven() = 7", myExecute, myCursor, myFetch},
	{"prepared", myPrepare + myRows, myExecute, myExecute, "\x1a$id", "\x19$id", myPrepare + "DO 2", myExecute, myCursor},
	{"long data", myPrepare + "SELECT ?", "\x18$id\x00\x00abc", myExecute + "\x00\x01\xfc\x00"},
	{"cursor", myPrepare + myRows, myCursor, myFetch, myRows, myFetch, "!" + myFetch, myCursor},
	{"no cursor", myPrepare + "SHOW CREATE TABLE loaded", myCursor},
	{"prepared procedure", myPrepare + "CALL with_cursor(NULL)", myExecute, myExecute},
	{"cursor for a procedure", myPrepare + "CALL with_cursor(NULL)", myCursor},
	{"out parameter", myPrepare + "CALL with_out(?)", myExecute + "\x01\x01\x06\x00"},
	{"local file", myLoad, myLoad + "; SELECT 2"},
	{"commands", "\x0e", "\x02shop", "\x1b\x01\x00", "\x04loaded\x00", "\x1f"},
}

func mysqlOracle(t *testing.T, f *fixture) trackerOracle {
	admin := logInToMySQL(t, f.newClient(t, cell{ownPort, plainService}).as(peers.Admin), 0)
	admin.play(mysqlSchema)
	admin.play([]string{"BEGIN", myLockRow})

	o := trackerOracle{view: "SELECT concat('blocked_clients:', count(*)) FROM information_schema.processlist " +
		"WHERE user = 'alice' AND info IS NOT NULL"}
	for i, options := range []uint64{
		0, myDeprecateEOF | mySessionTrack, myLessMetadata | myMariaDB, myLessMetadata | myDeprecateEOF,
	} {
		for _, steps := range mysqlScripts {
			for n := 1; n < len(steps); n++ {
				if n < len(steps)-1 && n%2 == i/2 { // to save time, an early stop gets one set with EOF and one without
					continue
				}
				o.scripts = append(o.scripts, script{name: fmt.Sprintf("%s, step %d, options %x", steps[0], n, options),
					play: func(t *testing.T, c *client, block bool) { playMySQL(t, c, options, steps[1:n+1], block) }})
			}
		}
	}
	return o
}

func playMySQL(t *testing.T, c *client, options uint64, steps []string, block bool) {
	conn := logInToMySQL(t, c, options)
	if options&myLessMetadata != 0 && c.fixture.name == "mysql" {
		conn.play([]string{"SET resultset_metadata = NONE"})
	}
	conn.play(steps)
	if block {
		conn.write(0, "\x03"+myLockRow)
	}
}

type mysqlConn struct {
	*rawConn
	next byte // the sequence number
}

func (c *mysqlConn) write(number byte, body string) {
	c.send(string(binary.LittleEndian.AppendUint32(nil, uint32(len(body))|uint32(number)<<24)) + body)
	c.next = number + 1
}

func (c *mysqlConn) read() string {
	header := c.take(4)
	c.next = header[3] + 1
	return string(c.take(int(binary.LittleEndian.Uint32(header) & 0xffffff)))
}

func logInToMySQL(t *testing.T, c *client, options uint64) *mysqlConn {
	conn := &mysqlConn{rawConn: c.dial(t)}
	_, greeting, _ := strings.Cut(conn.read(), "\x00")
	plugin, start := strings.TrimSuffix(greeting[44:], "\x00"), make([]byte, 32)
	binary.LittleEndian.PutUint32(start, uint32(options)|myBasic|myTLS)
	start[7], start[8] = 1, 45 // packets of 16 MiB, utf8mb4
	binary.LittleEndian.PutUint32(start[28:], uint32(options>>32))
	conn.write(1, string(start))
	conn.startTLS(c)
	proof := mysqlProof(plugin, c.account.Password, greeting[4:12]+greeting[31:43])
	conn.write(2, fmt.Sprintf("%s%s\x00%c%sshop\x00%s\x00", start, c.account.User, len(proof), proof, plugin))
	for {
		switch p := conn.read(); {
		case p[0] == 0:
			return conn
		case p[0] == 0xff:
			t.Fatalf("login: %q", p)
		case p[0] == 0xfe:
			plugin, salt, _ := strings.Cut(p[1:], "\x00")
			conn.write(conn.next, mysqlProof(plugin, c.account.Password, salt[:20]))
		case p == "\x01\x04":
			conn.write(conn.next, c.account.Password+"\x00")
		}
	}
}

func mysqlProof(plugin, password, salt string) string {
	if plugin != "mysql_native_password" {
		return strings.Repeat("x", 32) // the server then asks for the password
	}
	once := sha1.Sum([]byte(password))
	twice := sha1.Sum(once[:])
	proof := sha1.Sum(append([]byte(salt), twice[:]...))
	subtle.XORBytes(proof[:], proof[:], once[:])
	return string(proof[:])
}

// play does not parse responses. It sends COM_STATISTICS behind each step, and waits for the answer to that.
func (c *mysqlConn) play(steps []string) {
	id := ""
	for _, step := range steps {
		step, mustFail := strings.CutPrefix(step, "!")
		if step[0] > ' ' && len(step) > 1 {
			step = "\x03" + step
		}
		c.write(0, strings.Replace(step, "$id", id, 1))
		if strings.Contains(step, myLoad) {
			c.read()
			for _, part := range []string{"1\n", "2\n", ""} {
				c.write(c.next, part)
			}
		}
		c.write(0, "\x09")
		failure := ""
		for p := c.read(); !strings.HasPrefix(p, "Uptime:"); p = c.read() {
			if strings.HasPrefix(p, "\xff") && p[1:3] != "\xff\xff" { // not a progress report
				failure = p
			} else if strings.HasPrefix(step, myPrepare) && c.next == 2 {
				id = p[1:5]
			}
		}
		if mustFail != (failure != "") {
			c.t.Fatalf("%q has the error %q", step, failure)
		}
	}
}
