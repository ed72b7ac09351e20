// SPDX-License-Identifier: Apache-2.0

package redis

import (
	"bytes"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
	"github.com/curfew-proxy/curfew/proxy/protocol/wiretest"
)

func guarded() wire.Tracker { return &tracker{guard: &guard{"reader", []string{"reader", "owner"}}} }

func resp(words ...string) string { return string(appendCommand(nil, words)) }

const fixed = "-ERR curfew: " + wire.FixedAccount + "\r\n"

func TestNobodyLeavesTheAccount(t *testing.T) {
	get := resp("GET", "reset")
	for name, c := range map[string]struct {
		turns              []string
		toServer, toClient string
		ends               bool
	}{
		"a leftover password":   {turns: []string{">" + resp("AUTH", "x") + get}, toServer: get, toClient: "+OK\r\n"},
		"a leftover user":       {turns: []string{">" + resp("auth", "admin", "x")}, toClient: "+OK\r\n"},
		"another account":       {turns: []string{">" + resp("AUTH", "owner", "x")}, toClient: fixed},
		"RESET":                 {turns: []string{">" + resp("ReSeT")}, toClient: fixed},
		"RESET as a line":       {turns: []string{">\r\nreset\n"}, toServer: "\r\n", toClient: fixed},
		"behind an empty list":  {turns: []string{">*0\r\nRESET\r\n"}, toServer: "*0\r\n", toClient: fixed},
		"HELLO as another":      {turns: []string{">" + resp("HELLO", "3", "AUTH", "owner", "x")}, toClient: fixed},
		"a value like RESET":    {turns: []string{">" + resp("SET", "k", resp("RESET"))}, toServer: resp("SET", "k", resp("RESET"))},
		"a name in quotes":      {turns: []string{">\"\\x52ESET\"\r\n"}, ends: true},
		"a name behind a blank": {turns: []string{"> RESET\r\n"}, ends: true},
		"a name before a tab":   {turns: []string{">AUTH\tdefault x\r\n"}, ends: true},
		"a name with a zero":    {turns: []string{">" + resp("reset\x00abc")}, ends: true},
		"a negative list":       {turns: []string{">*-1\r\n"}, ends: true},
		"TLS":                   {turns: []string{">\x16\x03\x01"}, ends: true},
		"HELLO loses its AUTH": {
			turns:    []string{">" + resp("HELLO", "3", "AUTH", "default", "x", "setname", "auth")},
			toServer: resp("HELLO", "3", "SETNAME", "auth")},
		"HELLO with a disguised AUTH": {
			turns:    []string{">" + resp("HELLO", "3", "AUTH\x00", "default", "x")},
			toClient: "-ERR curfew: syntax error in HELLO.\r\n"},
		"replication": {
			turns:    []string{">" + resp("SYNC")},
			toClient: "-ERR curfew: a connection that uses an account can't replicate the server.\r\n"},
		"replies keep their order": {
			turns:    []string{">" + get + resp("AUTH", "x") + get, "<$1\r\na\r\n", "<$1\r\nb\r\n"},
			toServer: get + get, toClient: "$1\r\na\r\n+OK\r\n$1\r\nb\r\n"},
		"in a transaction": {
			turns:    []string{">" + resp("MULTI") + resp("AUTH", "x"), "<+OK\r\n"},
			toServer: resp("MULTI"), toClient: "+OK\r\n" + fixed},
	} {
		for _, size := range []int{1, 2, 5, 1 << 20} {
			r := &wiretest.Relay{Tracker: guarded()}
			for _, turn := range c.turns {
				r.Send(turn, size)
			}
			if (r.Err != nil) != c.ends || string(r.ToServer) != c.toServer || string(r.ToClient) != c.toClient {
				t.Errorf("%s, in pieces of %d: the server gets %q, the client %q: %v", name, size, r.ToServer, r.ToClient, r.Err)
			}
		}
	}
}

func TestGuardAllocatesNothing(t *testing.T) {
	wiretest.NoAllocations(t, guarded(), resp("GET", "key"), "$1\r\na\r\n")
}

// What the guard has let through has no login for a second guard, which gets it in one piece.
func FuzzGuard(f *testing.F) {
	f.Add([]byte(resp("GET", "k")+"RESET\r\n"+resp("HELLO", "3", "AUTH", "a", "b")), uint8(3))
	f.Add([]byte("SET k \"v\"\n*1\r\n$4\r\nAUTH\r\n"), uint8(0))
	f.Fuzz(func(t *testing.T, sent []byte, size uint8) {
		first, second := &wiretest.Relay{Tracker: guarded()}, &wiretest.Relay{Tracker: guarded()}
		first.Send(">"+string(sent), int(size)+1)
		second.Send(">"+string(first.ToServer), 1<<20)
		if !bytes.Equal(second.ToServer, first.ToServer) {
			t.Errorf("%q has passed, and then only %q", first.ToServer, second.ToServer)
		}
	})
}

func TestFirstCommandChoosesTheAccount(t *testing.T) {
	for first, want := range map[string]string{
		resp("AUTH", "owner", "x"): "owner", resp("HELLO", "3", "AUTH", "owner", "x"): "owner",
		resp("AUTH", "owner"): "", resp("AUTH", "alice", "x"): "", resp("PING"): "",
	} {
		server := &wiretest.Conn{In: []string{"+OK\r\n-NOPERM\r\n"}}
		s := wiretest.Setup(&wiretest.Conn{In: strings.SplitAfter(first, "\n")}, server, false)
		asked := "nothing"
		s.Accounts = []string{"reader", "owner"}
		wiretest.ProxyOf(s).OnAccount = func(name string) (*wire.Account, error) {
			asked = name
			return &wire.Account{Name: "chosen", Password: "secret", Holder: "alice/1"}, nil
		}
		_, err := Handler{}.Start(s)
		if login := resp("AUTH", "chosen", "secret") + resp("CLIENT", "SETNAME", "alice/1"); err != nil ||
			asked != want || server.Out != login {
			t.Errorf("%q asks for %q, and the server gets %q: %v", first, asked, server.Out, err)
		}
	}
}
