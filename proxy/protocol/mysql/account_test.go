// SPDX-License-Identifier: Apache-2.0

package mysql

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
	"github.com/curfew-proxy/curfew/proxy/protocol/wiretest"
)

func guarded() wire.Tracker {
	t := trackerWith(clientLocalFiles)
	t.backend.Login = true
	return t
}

func TestChangeOfUserNeverPasses(t *testing.T) {
	const change = "\x11root\x00\x00\x00"
	load, askForFile := ask("\x03LOAD DATA LOCAL INFILE"), answer("\xfbfile")
	hidden := "\x01\x00\x00\x63" + packets(0, change) // MariaDB skips two headers that are out of order
	for name, c := range map[string]struct {
		turns []string
		ends  bool
	}{
		"at once":                        {turns(ask(change)), false},
		"after the tracker has given up": {turns(">"+packets(0, ""), ask(change)), true},
		"in an upload":                   {turns(load, askForFile, ask(change)), true},
		"in a packet out of order":       {turns(load, askForFile, ">"+packets(9, hidden)), true},
		"in a command before the upload": {turns(load, ask("\x03"+hidden), askForFile), true},
	} {
		for _, size := range []int{1, 3, 1 << 20} {
			r := &wiretest.Relay{Tracker: guarded()}
			for _, turn := range c.turns {
				r.Send(turn, size)
			}
			told := strings.Contains(string(r.ToClient), wire.FixedAccount)
			if strings.Contains(string(r.ToServer), change) || (r.Err != nil) != c.ends || told == c.ends {
				t.Errorf("%s, in pieces of %d: the server gets %q, the client %q: %v", name, size, r.ToServer, r.ToClient, r.Err)
			}
		}
	}
}

// The numbers of a long upload wrap, and its data can look like any command.
func TestLongUploadPassesWithAnAccount(t *testing.T) {
	r, upload := &wiretest.Relay{Tracker: guarded()}, packets(2, strings.Split(strings.Repeat("\x11row,", 600), ",")...)
	for _, turn := range turns(ask("\x03LOAD DATA LOCAL INFILE"), answer("\xfbfile"), ">"+upload) {
		r.Send(turn, 7)
	}
	if r.Err != nil || !strings.HasSuffix(string(r.ToServer), upload) {
		t.Error(r.Err)
	}
}

func FuzzGuard(f *testing.F) { wiretest.Fuzz(f, guarded, cases) }

func TestClientCannotNameTheHolder(t *testing.T) {
	pair := func(name, value string) string {
		return string(appendCounted(appendCounted(nil, []byte(name)), []byte(value)))
	}
	got := withHolder([]byte(pair("a", "b")+pair(holderAttribute, "bob")+"\x09broken"), "alice/1")
	if want := pair(holderAttribute, "alice/1") + pair("a", "b"); string(got) != want {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestRefusedCertificatesStayBelowTheServersLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewService(Config{})
		var presented atomic.Int32
		attempt := func(accepted bool) {
			if done, err := s.trust.begin(); err == nil {
				presented.Add(1)
				time.Sleep(time.Millisecond)
				done(accepted, !accepted)
			}
		}
		for pause := time.Second; pause < 365*24*time.Hour; pause += pause / 10 {
			var pool sync.WaitGroup
			for range 200 {
				pool.Go(func() { attempt(false) })
			}
			pool.Wait()
			time.Sleep(pause / 10)
		}
		if n := presented.Swap(0); n > 80 {
			t.Errorf("the server has seen %d certificates in a year", n)
		}
		s = NewService(Config{Before: s}) // a reload
		for range 5 {
			attempt(true)
		}
		if n := presented.Load(); n != 5 {
			t.Errorf("%d of 5 logins reach the corrected server", n)
		}
	})
}
