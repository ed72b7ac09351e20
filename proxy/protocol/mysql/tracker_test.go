// SPDX-License-Identifier: Apache-2.0

package mysql

import (
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
	"github.com/curfew-proxy/curfew/proxy/protocol/wiretest"
)

// packets numbers bodies from first on.
func packets(first sequence, bodies ...string) (all string) {
	for _, body := range bodies {
		all += string(first.frame([]byte(body)))
	}
	return all
}

func ask(body string) string         { return ">" + packets(0, body) }
func answer(bodies ...string) string { return "<" + packets(1, bodies...) }
func turns(t ...string) []string     { return t }

type aliasMap map[uint32]uint32

func (m aliasMap) Add(alias, id uint32)                { m[alias] = id }
func (m aliasMap) Resolve(alias uint32) (uint32, bool) { return m[alias], m[alias] != 0 }

const (
	basic = clientMySQL | clientProtocol41 | clientSecureConnection | clientPluginAuth
	salt  = "abcdefghijklmnopqrst"

	busy, work = wire.Busy, wire.Work

	ok, okMore     = "\x00\x00\x00\x02\x00\x00\x00", "\x00\xfc\x01\x01\x00\x0a\x00\x00\x00"
	eof, eofCursor = "\xfe\x00\x00\x02\x00", "\xfe\x00\x00\x42\x00"
	column, denied = "\x03def", "\xff\x15\x04#28000Access denied"
	prepared7      = "\x00\x07\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00" // with one column
	changeUser     = "\x11bob\x00\x00\x00\x2d\x00" + cachingSHA2 + "\x00"
)

var query, execute7 = ask("\x03delete from orders"), ask("\x17\x07\x00\x00\x00")

func trackerWith(c capabilities) *tracker {
	srv := &server{auth: auth{salt: []byte(salt), clientTLS: true}}
	return newTracker(NewService(Config{}), aliasMap{2000000000: 9}, srv, credentials{capabilities: basic | c})
}

// A restore that is interrupted leaves such a statement.
func TestAnIncompleteStatementNeedsNoLogin(t *testing.T) {
	query := []byte(packets(0, "\x03INSERT "+strings.Repeat("x", 2*wire.MaxKeepAlive)))
	for missing, want := range []error{errNoAccount, nil} {
		tracker := trackerWith(0)
		tracker.FromClient(query[:len(query)-missing])

		_, cancel := tracker.Running()
		if _, err := cancel(t.Context(), nil); err != want {
			t.Errorf("with %d bytes missing: %v", missing, err)
		}
	}
}

func withEOF() wire.Tracker    { return trackerWith(0) }
func withoutEOF() wire.Tracker { return trackerWith(clientDeprecateEOF | clientQueryAttributes) }

var longUpload = ">" + packets(2, slices.Repeat([]string{changeUser}, 300)...)

var cases = map[string]wiretest.Case{
	"rows flow":    {Turns: turns(query, answer("\x01", column, eof, "\x00", "\xfb")), State: busy, Running: 1, Use: work},
	"result":       {Turns: turns(query, answer("\x01", column, eof, "\x01a", eof)), Use: work},
	"error":        {Turns: turns(query, answer("\x01", column, eof, denied)), Use: work},
	"more results": {Turns: turns(query, answer(okMore)), State: busy, Running: 1, Use: work},
	"progress":     {Turns: turns(query, answer("\xff\xff\xff\x01")), State: busy, Running: 1, Use: work},
	"pipeline":     {Turns: turns(query, query, query, answer(ok)), State: busy, Running: 2, Use: work},
	"long pipeline": {
		Turns: turns(query + strings.Repeat(query[1:], maxPipeline)),
		State: busy, Running: maxPipeline, Use: work, Held: query[1:],
	},
	"open cursor":          {Turns: turns(ask("\x17\x07\x00\x00\x00\x01"), answer("\x01", column, eofCursor)), Use: work},
	"procedure's cursor":   {Turns: turns(query, answer("\x01", column, eofCursor)), State: busy, Running: 1, Use: work},
	"misjudged end":        {Turns: turns(query, query, answer(ok, ok)), State: wire.Unknown, Running: 1, Use: work},
	"closed statement":     {Turns: turns(ask("\x16select a"), answer(prepared7, column, eof), ask("\x19\x07\x00\x00\x00"))},
	"upload":               {Turns: turns(query, answer("\xfbf"), longUpload), Running: 1, Use: work},
	"upload out of order":  {Turns: turns(query, answer("\xfbf"), ">"+packets(9, "a")), State: wire.Unknown, Running: 1},
	"command as an upload": {Turns: turns(query, query, answer("\xfbf")), State: wire.Unknown, Running: 2, Use: work},
	"uploaded":             {Turns: turns(query, answer("\xfbf"), ">"+packets(2, "a", "")), State: busy, Running: 1, Use: work},
	"binary log":           {Turns: turns(ask("\x12"), answer(ok, ok)), Use: wire.Push},
	"behind a dump":        {Turns: turns(ask("\x12"), query, answer(denied)), State: busy, Running: 1, Use: wire.Push},
	"ping":                 {Turns: turns(ask("\x0e"))},
	"keep-alive":           {Turns: turns(ask("\x03/* ping */ SELECT 1"), answer("\x01", column, eof, "\x011", eof))},
	"prepared keep-alive":  {Turns: turns(ask("\x16select 1"), answer(prepared7, column, eof), execute7), Running: 1},
	"unknown packet":       {Turns: turns(">" + packets(3, "a")), State: wire.Unknown, Running: 1},
	"change of user":       {Turns: turns(ask(changeUser), answer(string(fastAuthOK), ok), ask("\x0e"))},
}

func TestTracker(t *testing.T) {
	wiretest.Run(t, withEOF, cases)
	wiretest.Run(t, withoutEOF, map[string]wiretest.Case{
		"result without EOF":  {Turns: turns(query, answer("\x01", column, "\x00", "\xfe"+ok[1:])), Use: work},
		"prepare without EOF": {Turns: turns(ask("\x16select a"), answer(prepared7, column)), Use: work},
		"attributes":          {Turns: turns(ask("\x03\x00\x01select 1")), Running: 1},
	})
}

func FuzzTracker(f *testing.F) { wiretest.Fuzz(f, withEOF, cases) }

func TestNoAllocations(t *testing.T) {
	wiretest.NoAllocations(t, withEOF(), query[1:], packets(1, "\x01", column, eof, "\x01a", eof))
}

// An error with a wrong sequence number confuses clients.
func TestGoodbyeHasTheNextNumber(t *testing.T) {
	long := "\xfe" + strings.Repeat("a", maxBody-1)
	for name, tc := range map[string]struct {
		turns []string
		want  int // -1: no goodbye
	}{
		"idle":             {turns(query, answer(ok)), 0},
		"in a query":       {turns(query), 1},
		"in a result":      {turns(query, answer("\x01", column, eof)), 4},
		"in a packet":      {turns(query, answer(ok)[:6]), -1},
		"in a long query":  {turns(">" + packets(0, "\x03"+long[1:], "")), 2},
		"in a long row":    {turns(query, answer("\x01", column, eof, long)), -1},
		"after a long row": {turns(query, answer("\x01", column, eof, long, eof)), 6},
	} {
		r, got := &wiretest.Relay{Tracker: withEOF()}, -1
		for _, turn := range tc.turns {
			r.Send(turn, 1<<20)
		}
		if m := r.Goodbye(wire.Notice{}); m != nil {
			got = int(m[3])
		}
		if got != tc.want {
			t.Errorf("%s: number %d, want %d", name, got, tc.want)
		}
	}
}

func TestKillGetsTheServersID(t *testing.T) {
	for sent, want := range map[string]string{
		"\x03KILL QUERY 2000000000":             "\x03KILL QUERY 9",
		"\x03kill 2000000000;":                  "\x03kill 9",
		"\x03KILL /*!50000 QUERY */ 2000000000": "\x03KILL /*!50000 QUERY */ 9",
		"\x0c\x00\x94\x35\x77":                  "\x0c\x09\x00\x00\x00",
		"\x03KILL QUERY 12":                     "\x03KILL QUERY 12",
		"\x03KILL QUERY ID 2000000000":          "\x03KILL QUERY ID 2000000000",
	} {
		r := &wiretest.Relay{Tracker: withEOF()}
		if r.Send(ask(sent), 3); string(r.ToServer) != packets(0, want) {
			t.Errorf("%q becomes %q", sent, r.ToServer)
		}
	}
}

func TestInterruptedChangesOfUserAreLimited(t *testing.T) {
	service := NewService(Config{})
	interrupt := func() []byte {
		h := &Handler{Service: service, tracker: trackerWith(0)}
		h.tracker.service = service
		defer h.Close()
		return h.tracker.FromClient([]byte(packets(0, changeUser))).Reply
	}
	for i := range maxChanges + 1 {
		if refusal := interrupt(); (refusal != nil) != (i == maxChanges) {
			t.Fatalf("change %d: %q", i, refusal)
		}
	}
	if service.loginSucceeded(); interrupt() != nil {
		t.Error("refused after a login")
	}
}
