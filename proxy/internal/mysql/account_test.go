// SPDX-License-Identifier: Apache-2.0

package mysql

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/proxy/internal/wire"
	"github.com/curfew-proxy/curfew/proxy/internal/wiretest"
)

func guarded() wire.Tracker {
	t := trackerWith(0)
	t.victim.account = func(context.Context) (*wire.Account, error) { return nil, errors.ErrUnsupported }
	return &accountGuard{tracker: t}
}

func TestChangeOfUserNeverPasses(t *testing.T) {
	const change, load, askForFile = "\x11root\x00\x00\x00", "\x03LOAD DATA LOCAL INFILE", "\xfbfile"
	for name, c := range map[string]struct {
		before []string
		ends   bool
	}{
		"at once":                          {},
		"after the tracker has given up":   {turns(">" + packets(0, "")), true},
		"after a packet out of order":      {turns(">" + packets(7, "\x0e")), true},
		"while the tracker sees an upload": {turns(ask(load), answer(askForFile)), true},
	} {
		for _, size := range []int{1, 3, 1 << 20} {
			r := &wiretest.Relay{Tracker: guarded()}
			for _, turn := range append(c.before, ask(change)) {
				r.Send(turn, size)
			}
			told := strings.Contains(string(r.ToClient), wire.FixedAccount)
			if strings.Contains(string(r.ToServer), "\x11") || (r.Err != nil) != c.ends || told == c.ends {
				t.Errorf("%s, in pieces of %d: the server gets %q, the client %q: %v", name, size, r.ToServer, r.ToClient, r.Err)
			}
		}
	}
	// The numbers of a long upload wrap, and its data can be anything.
	r, upload := &wiretest.Relay{Tracker: guarded()}, packets(2, strings.Split(strings.Repeat(change+",", 600), ",")...)
	for _, turn := range turns(ask(load), answer(askForFile), ">"+upload) {
		r.Send(turn, 1000)
	}
	if r.Err != nil || !strings.HasSuffix(string(r.ToServer), upload) {
		t.Errorf("an upload: %v", r.Err)
	}
}

func TestGuardChangesNothingElse(t *testing.T) {
	wiretest.Run(t, func() wire.Tracker { return &accountGuard{tracker: trackerWith(0)} }, cases)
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
