// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"encoding/binary"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
	"github.com/curfew-proxy/curfew/proxy/protocol/wiretest"
)

func message(typ byte, body string) string {
	return string(binary.BigEndian.AppendUint32([]byte{typ}, uint32(4+len(body)))) + body
}

// empty returns a message without a body for each type.
func empty(types string) (messages string) {
	for _, typ := range []byte(types) {
		messages += message(typ, "")
	}
	return messages
}

func query(sql string) string       { return message('Q', sql+"\x00") }
func parse(name, sql string) string { return message('P', name+"\x00"+sql+"\x00\x00\x00") }
func execute(name string) string    { return message('B', "\x00"+name+"\x00\x00\x00") + empty("E") }
func server(types string) string    { return "<" + empty(types) }
func turns(t ...string) []string    { return t }

func loggedIn() wire.Tracker {
	t := (&Handler{OnKey: func(string) {}}).newTracker(false)
	t.FromServer([]byte(message('K', "12345678") + empty("Z")))
	return t
}

const busy, work = wire.Busy, wire.Work

var (
	simple      = query("delete from orders")
	extended    = parse("", "delete from orders") + execute("")
	syncMessage = empty("S")
	prepared    = ">" + parse("s1", "select 1") + syncMessage
)

var cases = map[string]wiretest.Case{
	"after a notice":   {Turns: turns(">"+simple, server("NTDD")), State: busy, Running: 1, Use: work},
	"answered":         {Turns: turns(">"+simple, server("CZ")), Use: work},
	"notification":     {Turns: turns(">"+query("listen a"), server("CZ"), server("A")), Use: wire.Push},
	"pipeline waits":   {Turns: turns(">" + simple + extended), State: busy, Running: 1, Use: work, Held: extended},
	"pipeline goes on": {Turns: turns(">"+extended+syncMessage+simple, server("12CZ")), State: busy, Running: 1, Use: work},
	"batch":            {Turns: turns(">"+extended+extended+extended+syncMessage, server("12C")), State: busy, Running: 2, Use: work},
	"commit at Sync":   {Turns: turns(">"+extended+syncMessage, server("12C")), State: busy, Running: 1, Use: work},
	"open cursor":      {Turns: turns(">"+extended+empty("H"), server("12Ds")), Use: work},
	"ignored query":    {Turns: turns(">"+extended+simple+simple+syncMessage, server("E"), server("Z")), Use: work},
	"copy waits":       {Turns: turns(">"+simple, server("G"), ">"+empty("dd")), Running: 1, Use: work},
	"early copy data":  {Turns: turns(">"+simple+empty("ddc"), server("G")), State: busy, Running: 1, Use: work},
	"ignored Sync":     {Turns: turns(">"+extended+syncMessage, server("12G"), ">"+empty("dSdcS"), server("CZ")), Use: work},
	"Sync behind a copy": {
		Turns: turns(">"+extended+empty("dcS")+simple, server("12G")), State: busy, Running: 1, Use: work, Held: simple,
	},
	"batch with a copy": {
		Turns: turns(">"+extended+empty("dc")+extended+syncMessage+simple, server("12GC12CZ")), State: busy, Running: 1, Use: work,
	},
	"query behind bad copy data": {
		Turns: turns(">"+simple, server("G"), ">"+empty("d")+simple, server("EZ")), State: wire.Unknown, Running: 1,
		Use: work,
	},
	"prepare waits":       {Turns: turns(">" + parse("", "table a") + empty("DH")), State: busy, Use: work},
	"failed copy":         {Turns: turns(">"+extended+syncMessage, server("12GE"), ">"+empty("dcS"), server("Z")), Use: work},
	"replication":         {Turns: turns(">"+query("START_REPLICATION"), server("Wd"), ">"+empty("d"))},
	"Terminate":           {Turns: turns(">"+simple, ">"+empty("X")), State: busy, Running: 1},
	"keep-alive":          {Turns: turns(">" + query(";")), Running: 1},
	"its answer":          {Turns: turns(">"+query("SELECT 1"), server("TDCZ"))},
	"JDBC's isValid":      {Turns: turns(">" + parse("", "") + execute("") + syncMessage), Running: 1},
	"prepared keep-alive": {Turns: turns(prepared, server("1Z"), ">"+execute("s1")+syncMessage), Running: 1},
	"its name again": {
		Turns: turns(prepared, server("1Z"), ">"+parse("s1", "vacuum")+syncMessage, server("1Z"), ">"+execute("s1")+syncMessage),
		State: busy, Running: 1, Use: work,
	},
	"long statement": {Turns: turns(">" + query(strings.Repeat(" ", 300)+"vacuum")), State: busy, Running: 1, Use: work},
}

func TestTracker(t *testing.T) { wiretest.Run(t, loggedIn, cases) }
func FuzzTracker(f *testing.F) { wiretest.Fuzz(f, loggedIn, cases) }

func TestNoAllocations(t *testing.T) {
	wiretest.NoAllocations(t, loggedIn(), extended+syncMessage, empty("12DCZ"))
}

func TestGoodbyeOnlyBetweenMessages(t *testing.T) {
	tracker, row := loggedIn(), message('D', "some bytes")
	for i := range row {
		tracker.FromServer([]byte{row[i]})
		if fits := tracker.Goodbye(wire.Notice{}) != nil; fits != (i == len(row)-1) {
			t.Errorf("after %d bytes: %t", i+1, fits)
		}
	}
}

const (
	askTLS  = "\x00\x00\x00\x08\x04\xd2\x16\x2f"
	askGSS  = "\x00\x00\x00\x08\x04\xd2\x16\x30"
	startup = "\x00\x00\x00\x10\x00\x03\x00\x00user\x00a\x00\x00"
)

var (
	offerBoth  = message('R', "\x00\x00\x00\x0a"+scramPlus+"\x00"+scramPlain+"\x00\x00")
	offerPlain = message('R', "\x00\x00\x00\x0a"+scramPlain+"\x00\x00")
	noBinding  = message('p', scramPlain+"\x00\x00\x00\x00\x03n,,")
	accepted   = message('R', "\x00\x00\x00\x00")
)

func TestStart(t *testing.T) {
	for name, tc := range map[string]struct {
		serverTLS          bool
		client, server     []string
		toClient, toServer string
	}{
		"no TLS at the server": {false, turns(askGSS, askTLS, startup), turns("N", accepted), "NN", askTLS + startup},
		"TLS up to the server": {false, turns(askTLS, startup), turns("S", accepted), "S<TLS>", askTLS + "<TLS>" + startup},
		"the client's own SCRAM": {
			true, turns(startup, noBinding), turns("S", offerBoth), offerPlain, askTLS + "<TLS>" + startup + noBinding,
		},
	} {
		client, server := &wiretest.Conn{In: tc.client}, &wiretest.Conn{In: tc.server}
		_, err := new(Handler).Start(wiretest.Setup(client, server, tc.serverTLS))
		if err != nil || client.Out != tc.toClient || server.Out != tc.toServer {
			t.Errorf("%s: %v; the client gets %q, and the server %q", name, err, client.Out, server.Out)
		}
	}
}

// FuzzStart checks that a password for the proxy never goes to the server, whatever that sends.
func FuzzStart(f *testing.F) {
	f.Add(askTLS, startup, "S", offerBoth+accepted, true)
	f.Add(askTLS, startup, "S", offerBoth+message('R', "\x00\x00\x00\x0br=a,s=YQ==,i=1"), false)
	f.Add(askGSS, "\x00\x00\x00\x10\x04\xd2\x16\x2e12345678", "N", "Efork failed", false)
	f.Fuzz(func(t *testing.T, first, second, tls, answer string, serverTLS bool) {
		const password = "correct horse"
		_ = new(Handler).BeforeTLS(&wiretest.Conn{In: turns(first, second)})
		client := &wiretest.Conn{In: turns(first, second, message('p', password+"\x00"))}
		server, h := &wiretest.Conn{In: turns(tls, answer)}, new(Handler)
		if _, err := h.Start(wiretest.Setup(client, server, serverTLS)); err != nil {
			_ = h.Refuse(client, wire.Notice{})
		}
		if first == askTLS && second == startup && strings.Contains(server.Out, password) {
			t.Errorf("the server gets %q", server.Out)
		}
	})
}

// An explicit COMMIT needs no Sync.
func TestACloseEndsNoExecute(t *testing.T) {
	tracker := (&Handler{OnKey: func(string) {}}).newTracker(false)
	tracker.barrier = 0
	tracker.request('E')
	if tracker.EndsWithStream() {
		t.Error("a balancer's close counts as the end of the statement")
	}
}
