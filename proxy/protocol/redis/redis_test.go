// SPDX-License-Identifier: Apache-2.0

package redis

import (
	"fmt"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
	"github.com/curfew-proxy/curfew/proxy/protocol/wiretest"
)

// commands returns the client's turn with these commands.
func commands(lines ...string) string {
	turn := ">"
	for _, line := range lines {
		words := strings.Fields(line)
		turn += fmt.Sprintf("*%d\r\n", len(words))
		for _, word := range words {
			turn += fmt.Sprintf("$%d\r\n%s\r\n", len(word), word)
		}
	}
	return turn
}

func turns(t ...string) []string { return t }
func newTracker() wire.Tracker   { return &tracker{} }

const busy, work = wire.Busy, wire.Work

const subscribed = "<*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n"

var cases = map[string]wiretest.Case{
	"pipeline":         {Turns: turns(commands("GET a", "GET b", "GET c"), "<$-1\r\n$3\r\na"), State: busy, Running: 2, Use: work},
	"answered":         {Turns: turns(commands("SET ping \x16"), "<+OK\r\n"), Use: work},
	"inline":           {Turns: turns(">\r\n*0\r\nget a\r\n"), State: busy, Running: 1, Use: work},
	"ping":             {Turns: turns(commands("ping hello") + "PING\r\n")},
	"pong":             {Turns: turns(commands("PING"), "<+PONG\r\n")},
	"blocked":          {Turns: turns(commands("BLPOP a 0", "DEL b")), Running: 2, Use: work},
	"stream":           {Turns: turns(commands("XREAD COUNT 1 BLOCK 0 STREAMS a $")), Running: 1},
	"key called block": {Turns: turns(commands("XREAD STREAMS block 0")), State: busy, Running: 1, Use: work},
	"subscriber":       {Turns: turns(commands("SUBSCRIBE a b"), subscribed, subscribed), Use: wire.Push},
	"unasked reply":    {Turns: turns("<+OK\r\n"), State: wire.Unknown, Running: 1, Use: wire.Push},
	"push":             {Turns: turns(commands("KEYS *"), "<>1\r\n+a\r\n"), State: busy, Running: 1, Use: work},
	"no replies":       {Turns: turns(commands("CLIENT REPLY OFF", "INCR a")), Running: 1, Use: work},
	"replies on":       {Turns: turns(commands("CLIENT REPLY ON", "KEYS *")), State: busy, Running: 2, Use: work},
	"TLS":              {Turns: turns(">\x16\x03\x01", "<\x16"), State: wire.Unknown, Running: 1},

	"waits again":     {Turns: turns(commands("BRPOP a 2"), "<*-1\r\n", commands("BRPOP a 2")), Running: 1},
	"empty queue":     {Turns: turns(commands("GET a"), "<$1\r\na\r\n", commands("BRPOP a 2"), "<*-1\r\n")},
	"nothing to move": {Turns: turns(commands("PING", "BLMOVE a b LEFT LEFT 2"), "<+PONG\r\n$-1\r\n")},
	"empty stream":    {Turns: turns(commands("XREADGROUP GROUP g c BLOCK 9 STREAMS a >"), "<_\r\n")},
	"a job":           {Turns: turns(commands("BRPOP a 2"), "<*2\r\n$1\r\na\r\n$1\r\nb\r\n"), Use: work},
	"a moved job":     {Turns: turns(commands("BRPOPLPUSH a b 2"), "<$0\r\n\r\n"), Use: work},
	"an entry":        {Turns: turns(commands("XREAD BLOCK 9 STREAMS a $"), "<%1\r\n"), Running: 1, Use: work},
}

func TestTracker(t *testing.T) { wiretest.Run(t, newTracker, cases) }
func FuzzTracker(f *testing.F) { wiretest.Fuzz(f, newTracker, cases) }

func TestNoAllocations(t *testing.T) {
	wiretest.NoAllocations(t, newTracker(), commands("GET a")[1:]+"get a\r\n", "$1\r\na\r\n$-1\r\n")
}

func TestScriptsMayStillRun(t *testing.T) {
	for _, conversation := range [][]string{
		{commands("EVAL a 0")},
		{commands("MULTI", "FCALL a 0", "EXEC"), "<+OK\r\n+QUEUED\r\n"},
	} {
		r := &wiretest.Relay{Tracker: newTracker()}
		for _, turn := range conversation {
			r.Send(turn, 1)
		}
		if n, cancel := r.Running(); n != 1 {
			t.Errorf("%q: %d run", conversation, n)
		} else if _, err := cancel(t.Context(), nil); err == nil {
			t.Errorf("%q counts as cancelled", conversation)
		}
	}
}

func TestGoodbyeOnlyBetweenReplies(t *testing.T) {
	tracker := newTracker()
	for _, reply := range []string{
		"+OK\r\n", ":5\r\n", "$-1\r\n", "$0\r\n\r\n", "$5\r\na\r\nbc\r\n", "*-1\r\n", "*0\r\n", "=6\r\ntxt:ab\r\n", "_\r\n",
		"*2\r\n*2\r\n:1\r\n$1\r\n\n\r\n+x\r\n", "%1\r\n+a\r\n~1\r\n:1\r\n", "|1\r\n+a\r\n:1\r\n+OK\r\n",
		"-" + strings.Repeat("long ", 20) + "\r\n",
	} {
		for i := range reply {
			tracker.FromServer([]byte{reply[i]})
			if fits := tracker.Goodbye(wire.Notice{}) != nil; fits != (i == len(reply)-1) {
				t.Errorf("after %q: %t", reply[:i+1], fits)
			}
		}
	}
}

func TestACloseEndsNoScript(t *testing.T) {
	for command, want := range map[string]bool{"BLPOP jobs 0": true, "EVAL slow 0": false} {
		tracker := &tracker{}
		tracker.FromClient([]byte(commands(command)[1:]))
		if got := tracker.EndsWithStream(); got != want {
			t.Errorf("during %s, a close counts as the end: %t", command, got)
		}
	}
}
