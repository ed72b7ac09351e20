// SPDX-License-Identifier: Apache-2.0

//go:build linux

package web

import (
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// TestFirefox has the main scenario: a sign-in, a websocket, the bar, an extension and a kill. A request for a
// certificate would not show here, because this Firefox has none to choose from; package proxy tests its hellos.
func TestFirefox(t *testing.T) {
	kit.Long(t) // not parallel: beside several Chromiums, Firefox is too slow to extend in time

	const (
		limit     = "absolute_timeout: 90s" // the bar warns at half time, and the extension has the rest
		link      = theBar + ".querySelector('a')"
		socketEnd = "document.querySelector('#end').textContent"
	)
	app := sso.StartNotes(t)
	services := sso.WebService("notes", app.Addr, "") + sso.WebService("other", app.Addr, "")
	d := sso.Deploy(t, services, "", "sessions: {"+limit+"}\n")
	b := d.Firefox(t)

	b.Visit(t, d.Site("notes", "/page?of=alice%20b"))
	b.PassProvider(t, d, "alice")
	for _, text := range []string{"Notes of Alice", "/page?of=alice%20b", "connected"} {
		b.Await(t, bodyText, text)
	}
	first := d.OnlySession(t)

	d.Reconfigure(t, limit, "absolute_timeout: 1h")
	b.Await(t, barText, "Your session expires in")
	b.Await(t, link+".textContent", "Extend")
	window := b.FollowLink(t, link)
	if n := window.PassProvider(t, d, "alice"); n != 1 {
		t.Errorf("%d passwords for the extension", n)
	}
	window.Await(t, bodyText, "You are signed in")
	b.Await(t, barText, "no bar")

	// The session covers a second application, whose host has the same certificate and address.
	window.Visit(t, d.Site("other", "/second"))
	window.Await(t, bodyText, "/second")
	window.Await(t, bodyText, "connected")

	extended := d.OnlySession(t)
	if end := b.Eval(t, socketEnd); end != "" || !extended.Deadline.After(first.Deadline) {
		t.Fatalf("the websocket has ended with %q, or the deadline is still %v", end, extended.Deadline)
	}

	if k, r := d.Agent.KillJSON(t, extended.ID.String(), "--reason", "laptop stolen"); r.Code != 0 || !k.Verified {
		t.Errorf("kill: %+v", r)
	}
	b.Await(t, socketEnd, "1008")
	b.Await(t, socketEnd, "laptop stolen")
	b.Await(t, barText, "laptop stolen")
	b.Await(t, "fetch('/').then(r => r.status)", "401")

	window.Visit(t, d.Site("notes", "/"))
	window.Await(t, bodyText, "Your session has ended")
	window.Await(t, bodyText, "laptop stolen")
}
