// SPDX-License-Identifier: Apache-2.0

package databases

import (
	"fmt"
	"io"
	"strings"
	"testing"
)

// Semicolons separate the steps of these scripts. "<text" waits for a text, and "!command" is another client's.
var redisScripts = []string{
	"SET k v; GET k; GET none; LLEN k; NONSENSE; HSET h a 1; HGETALL h; CONFIG GET save; CLIENT INFO; PING; ; PING a",
	"RPUSH l subscribe message; LRANGE l 0 -1; BLPOP l 0; LRANGE l 0 -1; BLPOP none 0.01; WAIT 0 1",
	"XADD s * a 1; XREAD BLOCK 1 STREAMS s 0; EVAL return{[[subscribe]],[[a]],1} 0; EVAL error() 0",
	"CLIENT REPLY OFF; INCR n; EVAL return 0; NONSENSE; CLIENT REPLY SKIP; CLIENT REPLY ON",
	"CLIENT REPLY SKIP; INCR n; INCR n; CLIENT REPLY SKIP; CLIENT REPLY SKIP; INCR n",
	"CLIENT REPLY SKIP; CLIENT REPLY ON; CLIENT REPLY SKIP; ; PING; CLIENT REPLY SKIP; PING; UNSUBSCRIBE a b",
	"CLIENT REPLY; CLIENT REPLY MAYBE; CLIENT REPLY OFF NOW; RESET NOW",
	"CLIENT REPLY OFF; MULTI; INCR n; EXEC; RESET; AUTH $password",
	"MULTI; BLPOP none 0; EVAL return 0; EXEC; MULTI; EVAL return 0; DISCARD; MULTI; NONSENSE; EXEC; EXEC",
	"WATCH n; INCR n; MULTI; MULTI; INCR n; EXEC; MULTI; RESET; AUTH $password",
	"SUBSCRIBE a b b; PSUBSCRIBE a*; SSUBSCRIBE a; PING; GET k; UNSUBSCRIBE; SUNSUBSCRIBE; PUNSUBSCRIBE",
	"SUBSCRIBE a; PSUBSCRIBE a*; <a*; !PUBLISH a pong; PING; PUNSUBSCRIBE a* b; UNSUBSCRIBE a",
	"SUBSCRIBE; UNSUBSCRIBE; PUNSUBSCRIBE; SUBSCRIBE a; RESET; SUBSCRIBE a b; AUTH $password; KEYS k",
	"HELLO 3; SUBSCRIBE own; PUBLISH own 1; MULTI; PUBLISH own 2; INCR n; EXEC; KEYS k; UNSUBSCRIBE; HELLO 2",
	"HELLO 3; CLIENT TRACKING ON; GET k; ECHO cached; <cached; !SET k w; GET k; SET k x",
	"MONITOR; <+OK; !ECHO seen; <seen; PING; RESET; AUTH $password",
}

var lostRedisScripts = []string{
	"MULTI; SUBSCRIBE a b; EXEC; UNSUBSCRIBE",
	"RESET; CLIENT REPLY SKIP; AUTH $password",
	"CLIENT REPLY OFF; UNSUBSCRIBE; CLIENT REPLY ON",
}

// These steps end a script, and wait for the server.
const (
	redisProbe = "; EVAL return[[finished]] 0" // a kill reports a script that seems to have no reply
	redisWait  = "; <finished\r\n"
	// An unknown command gets its error also in a transaction, a subscription, or before AUTH.
	redisUnknown     = "; unheard"
	redisWaitUnknown = "; <unheard"
)

func redisOracle(t *testing.T, f *fixture) trackerOracle {
	o := trackerOracle{view: "INFO clients"}
	for _, version := range []int{2, 3} {
		hello := fmt.Sprintf("HELLO %d AUTH default $password; <modules", version)
		for _, all := range redisScripts {
			steps := hello
			for step := range strings.SplitSeq(all, "; ") {
				steps += "; " + step
				// The server says which end fits here. With replies turned off, nobody can see that a command is over.
				if strings.Contains(askRedis(t, f, steps+redisProbe), "finished\r\n") {
					o.scripts = append(o.scripts, redisScript(steps, script{}))
				} else if strings.Contains(askRedis(t, f, steps+redisUnknown), "unheard") {
					o.scripts = append(o.scripts, redisScript(steps, script{held: true}))
				}
			}
		}
		for _, steps := range lostRedisScripts {
			o.scripts = append(o.scripts, redisScript(hello+"; "+steps, script{lost: true}))
		}
	}
	return o
}

// redisScript completes a script with its steps.
func redisScript(steps string, s script) script {
	s.name = steps
	s.play = func(t *testing.T, c *client, block bool) {
		end := redisProbe + redisWait
		if s.held {
			end = redisUnknown + redisWaitUnknown
		} else if block {
			end = redisProbe + "; BLPOP never 0" + redisWait
		}
		conn := c.dial(t)
		conn.startTLS(c)
		playRedis(t, c, conn, steps+end)
	}
	return s
}

// askRedis plays steps without Curfew, and returns the replies after their last wait.
func askRedis(t *testing.T, f *fixture, steps string) string {
	c := f.directClient()
	conn := c.dial(t)
	defer conn.Close()
	playRedis(t, c, conn, steps+"; PING; RESET; QUIT; <") // QUIT closes only after a reply
	replies, err := io.ReadAll(conn)
	conn.check(err)
	return string(replies)
}

func playRedis(t *testing.T, c *client, conn *rawConn, steps string) {
	steps, pipeline := strings.ReplaceAll(steps, "$password", c.account.Password), ""
	for step := range strings.SplitSeq(steps, "; ") {
		switch {
		case strings.HasPrefix(step, "!"):
			c.admin().mustRun(t, step[1:])
		case strings.HasPrefix(step, "<"):
			conn.send(pipeline)
			pipeline = ""
			for got := ""; !strings.HasSuffix(got, step[1:]); {
				got += string(conn.take(1))
			}
		default:
			pipeline += fmt.Sprintf("*%d\r\n", len(strings.Fields(step)))
			for word := range strings.FieldsSeq(step) {
				pipeline += fmt.Sprintf("$%d\r\n%s\r\n", len(word), word)
			}
		}
	}
}
