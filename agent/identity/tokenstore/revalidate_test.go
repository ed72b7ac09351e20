// SPDX-License-Identifier: Apache-2.0

package tokenstore

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

type object = fakeprovider.Object

// A provider that confirms a session also says what is true of the user now. The store uses its new refresh token from then on, also after a restart.
func TestRevalidate(t *testing.T) {
	var r *rig
	var used []string
	r = newRig(t, func(w http.ResponseWriter, req *http.Request) {
		used = append(used, req.PostFormValue("refresh_token"))
		fakeprovider.WriteTokens(w, len(used), r.provider.IDToken(t, "the nonce", func(c object) { c["groups"] = []string{"dba", fmt.Sprint("g", len(used))} }))
	})
	for range 2 {
		if n := r.Revalidate(t.Context(), all); n != 1 {
			t.Fatalf("%d sessions revalidated", n)
		}
	}
	r.restart(t)
	r.Revalidate(t.Context(), all)
	if want := []string{"refresh-token-0", "refresh-token-1", "refresh-token-2"}; !slices.Equal(used, want) {
		t.Errorf("used %v, want %v", used, want)
	}
	if s := r.sessions; len(s.ended) != 0 || s.validated != 3 || !slices.Equal(s.user.Groups, []string{"dba", "g3"}) || s.user.ACR != "2" {
		t.Errorf("ended %v, validated %d times, %+v", s.ended, s.validated, s.user)
	}
}

// Only invalid_grant ends a session. All other answers count as an outage, which ends the session after the grace time.
func TestAnswersToRevalidation(t *testing.T) {
	const ends, outage, confirmed = "ends", "outage", "confirmed"
	plain := func(status int, body string) func(*rig, http.ResponseWriter) {
		return func(_ *rig, w http.ResponseWriter) {
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(status)
			fmt.Fprint(w, body)
		}
	}
	idToken := func(change func(object)) func(*rig, http.ResponseWriter) {
		return func(r *rig, w http.ResponseWriter) {
			fakeprovider.WriteTokens(w, 1, r.provider.IDToken(t, "the nonce", change))
		}
	}
	for name, tc := range map[string]struct {
		answer func(*rig, http.ResponseWriter)
		want   string
	}{
		"an ID token":                   {idToken(nil), confirmed},
		"one without a nonce":           {idToken(func(c object) { delete(c, "nonce") }), confirmed}, // as usual
		"no ID token and no userinfo":   {func(_ *rig, w http.ResponseWriter) { fakeprovider.WriteTokens(w, 1, "") }, confirmed},
		"invalid_grant":                 {plain(400, `{"error":"invalid_grant"}`), ends},
		"invalid_grant with status 200": {plain(200, `{"error":"invalid_grant"}`), ends},
		"invalid_client":                {plain(401, `{"error":"invalid_client"}`), outage}, // about the agent, not about the user
		"server error":                  {plain(500, `{"error":"server_error"}`), outage},
		"unavailable":                   {plain(503, "down for maintenance"), outage},
		"not JSON":                      {plain(200, "<html>"), outage},
		"a redirect": {func(_ *rig, w http.ResponseWriter) {
			w.Header().Set("Location", "https://else.example")
			w.WriteHeader(302)
		}, outage},
		"eight megabytes":                {plain(200, `{"access_token":"`+strings.Repeat("a", 8<<20)+`"}`), outage},
		"an ID token of somebody else":   {idToken(func(c object) { c["sub"] = "mallory" }), outage},
		"an ID token of another issuer":  {idToken(func(c object) { c["iss"] = "https://else.example" }), outage},
		"an ID token for another client": {idToken(func(c object) { c["aud"] = "them" }), outage},
		"another nonce":                  {idToken(func(c object) { c["nonce"] = "another" }), confirmed},
		"an expired ID token":            {idToken(func(c object) { c["exp"] = time.Now().Unix() - 5 }), outage},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var r *rig
			r = newRig(t, func(w http.ResponseWriter, _ *http.Request) { tc.answer(r, w) },
				func(c *openid.Config) { c.Revalidation = openid.Revalidation{Every: time.Minute, Grace: time.Hour} })
			r.Revalidate(t.Context(), all)
			s := r.sessions
			switch tc.want {
			case confirmed:
				if s.validated != 1 || len(s.ended) != 0 {
					t.Errorf("validated %d times, ended %v", s.validated, s.ended)
				}
			case ends:
				if s.validated != 0 || len(s.ended) != 1 || s.ended[0].Reason != session.ReasonProvider {
					t.Errorf("validated %d times, ended %v", s.validated, s.ended)
				}
			case outage:
				if s.validated != 0 || len(s.ended) != 0 {
					t.Errorf("within the grace time: validated %d times, ended %v", s.validated, s.ended)
				}
				r.entries[session.ID{1}].confirmed = time.Now().Add(-2 * time.Hour)
				r.Revalidate(t.Context(), all)
				if len(s.ended) != 1 || s.ended[0].Reason != session.ReasonUnvalidated {
					t.Fatalf("after the grace time: ended %v", s.ended)
				}
				isDown := name == "server error" || name == "unavailable"
				if told := s.ended[0].Message; strings.Contains(told, "no response from the provider") != isDown {
					t.Errorf("the user reads %q", told)
				}
			}
		})
	}
}

// There is one request at a time for a session, because providers take the second use of a refresh token for theft. If the session ends meanwhile,
// its new tokens are revoked, too.
func TestSessionEndsDuringRevalidation(t *testing.T) {
	requests, answer := make(chan struct{}), make(chan struct{})
	r := newRig(t, func(w http.ResponseWriter, _ *http.Request) {
		requests <- struct{}{}
		<-answer
		fakeprovider.WriteTokens(w, 1, "")
	})
	done := make(chan int)
	go func() { done <- r.Revalidate(t.Context(), all) }()
	<-requests
	if n := r.Revalidate(t.Context(), all); n != 0 {
		t.Errorf("%d sessions revalidated twice at the same time", n)
	}
	r.RevokeSession(session.ID{1})
	close(answer)
	<-done
	r.run(t)
	kit.Eventually(t, "the revocations", func() bool { return r.provider.Revoked.Load() == 4 && r.disk.isEmpty() }) // two tokens, old and new
}

// If something changes during a request, the provider may have answered too early. So the session is revalidated once more, with the new refresh
// token, which is on the disk by then.
func TestRevalidateOnceMore(t *testing.T) {
	used, answer := make(chan string), make(chan struct{})
	var n atomic.Int64
	r := newRig(t, func(w http.ResponseWriter, req *http.Request) {
		used <- req.PostFormValue("refresh_token")
		<-answer
		fakeprovider.WriteTokens(w, int(n.Add(1)), "")
	})
	before := r.disk.tokens[session.ID{1}]
	done := make(chan int)
	go func() { done <- r.Revalidate(t.Context(), all) }()
	<-used
	for range 3 {
		r.Revalidate(t.Context(), all)
	}
	answer <- struct{}{}
	if token := <-used; token != "refresh-token-1" {
		t.Errorf("the second request has %q", token)
	}
	if now, _ := r.disk.LoadTokens(); bytes.Equal(now[session.ID{1}], before) {
		t.Error("the new token is used, but not on the disk")
	}
	answer <- struct{}{}
	<-done
	if n := n.Load(); n != 2 || r.sessions.validated != 2 || r.entries[session.ID{1}].refreshing {
		t.Errorf("%d requests, validated %d times", n, r.sessions.validated)
	}
}

// An agent that stops during a request stores the new refresh token. After a restart, providers would take the use of the old one for theft.
func TestStopDuringRevalidation(t *testing.T) {
	requests, answer := make(chan struct{}), make(chan struct{})
	r := newRig(t, func(w http.ResponseWriter, _ *http.Request) {
		close(requests)
		<-answer
		fakeprovider.WriteTokens(w, 1, "")
	})
	stop := r.run(t)
	done := make(chan int)
	go func() { done <- r.Revalidate(t.Context(), all) }()
	<-requests
	stop()
	close(answer)
	<-done
	if n := len(r.entries) + r.queued(); n != 0 || r.provider.Revoked.Load() != 0 || len(r.sessions.ended) != 0 {
		t.Errorf("%d grants left in memory, %d tokens revoked, ended %v", n, r.provider.Revoked.Load(), r.sessions.ended)
	}
	r.restart(t)
	if token := r.entries[session.ID{1}].Tokens.Refresh; string(token) != "refresh-token-1" {
		t.Errorf("the disk has %q", token)
	}
}

func TestStopTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		request, free := withStopTimeout(ctx)
		defer free()
		cancel()
		began := time.Now()
		if <-request.Done(); time.Since(began) != stopTimeout {
			t.Errorf("a request ends %v after the agent was stopped", time.Since(began))
		}
	})
}

func TestRetryTime(t *testing.T) {
	const every, grace = 10 * time.Minute, time.Hour
	now := time.Now()
	for name, tc := range map[string]struct {
		r         openid.Revalidation
		confirmed time.Duration // ago
		failures  int
		want      time.Duration // from now
	}{
		"first":                 {openid.Revalidation{Every: every, Grace: grace}, every, 1, 30 * time.Second},
		"third":                 {openid.Revalidation{Every: every, Grace: grace}, every, 3, 2 * time.Minute},
		"not longer than usual": {openid.Revalidation{Every: every, Grace: grace}, every, 60, every},
		"end of the grace time": {openid.Revalidation{Every: every, Grace: grace}, every + grace - time.Second, 9, time.Second},
		"no grace time":         {openid.Revalidation{Every: every}, 100 * time.Hour, 9, every},
		"after the grace time":  {openid.Revalidation{Every: every, Grace: grace}, 100 * time.Hour, 1, 30 * time.Second},
	} {
		if got := retryTime(tc.r, now.Add(-tc.confirmed), now, tc.failures).Sub(now); got != tc.want {
			t.Errorf("%s: in %v, want %v", name, got, tc.want)
		}
	}
}

func TestIsDue(t *testing.T) {
	r := newRig(t, nil, func(c *openid.Config) { c.Revalidation.Every = 8 * time.Minute })
	e, now := r.entries[session.ID{1}], time.Now()
	for id, want := range map[byte]time.Duration{0: 8 * time.Minute, 128: 7*time.Minute + 30*time.Second} {
		e.Session = session.ID{id}
		for age, due := range map[time.Duration]bool{want - time.Second: false, want: true} {
			if e.confirmed = now.Add(-age); e.isDue(now) != due {
				t.Errorf("session %d is due %v after it was confirmed: %v", id, age, !due)
			}
		}
	}
	fakeprovider.Reconfigure(t, r.providers, func(c *openid.Config) { c.Revalidation.Every = 0 })
	if e.isDue(now) {
		t.Error("a session is due although revalidation is off")
	}
}

// The schedule follows the present configuration.
func TestScheduleIsReconfigured(t *testing.T) {
	t.Parallel()
	var n atomic.Int64
	r := newRig(t, func(w http.ResponseWriter, _ *http.Request) { fakeprovider.WriteTokens(w, int(n.Add(1)), "") },
		func(c *openid.Config) { c.Revalidation.Every = 10 * time.Hour })
	r.run(t)
	fakeprovider.Reconfigure(t, r.providers, func(c *openid.Config) { c.Revalidation.Every = 100 * time.Millisecond })
	kit.Eventually(t, "the revalidations", func() bool { return r.sessions.validations() >= 2 })
}

// A provider that does not answer does not delay the revalidation of other providers' sessions.
func TestRevalidationWithASilentProvider(t *testing.T) {
	t.Parallel()
	silent, other := fakeprovider.Start(t), fakeprovider.Start(t)
	hold := make(chan struct{})
	release := sync.OnceFunc(func() { close(hold) })
	t.Cleanup(release) // before the servers are closed
	silent.Token = func(http.ResponseWriter, *http.Request) { <-hold }
	other.Token = func(w http.ResponseWriter, _ *http.Request) { fakeprovider.WriteTokens(w, 1, "") }
	a, b := silent.Config(), other.Config()
	a.Name, a.Revalidation.Every, b.Revalidation.Every = "silent", 100*time.Millisecond, 100*time.Millisecond
	r := &rig{providers: fakeprovider.Connect(t, a, b), disk: &fakeDisk{tokens: map[session.ID][]byte{}}, sessions: &fakeSessions{live: true}}
	r.restart(t)
	for i := range byte(4 * maxRefreshes) {
		r.Put(Grant{Session: session.ID{2, i}, Provider: r.providers.ByName("silent"), Tokens: openid.Tokens{Refresh: []byte("r")}})
	}
	r.Put(Grant{Session: session.ID{3}, Provider: r.providers.ByName("fake"), Tokens: openid.Tokens{Refresh: []byte("r")}})
	r.run(t)
	kit.Eventually(t, "the revalidations", func() bool { return r.sessions.validations() >= 3 })
	release() // or the store would wait for the answers when it stops
}

// For the race detector: everything that uses a provider goes on while the provider is reconfigured, removed and added again.
func TestReconfigureAllTheTime(t *testing.T) {
	t.Parallel()
	var n atomic.Int64
	r := newRig(t, func(w http.ResponseWriter, _ *http.Request) { fakeprovider.WriteTokens(w, int(n.Add(1)), "") },
		func(c *openid.Config) { c.Revalidation.Every = time.Second })
	first := *r.providers.All()[0].Config()
	r.run(t)
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			r.Revalidate(ctx, all)
			if p := r.providers.ByName(first.Name); p != nil {
				_, _ = p.Exchange(ctx, openid.AuthRequest{}, "code", "")
				_ = p.Revoke(ctx, &openid.Tokens{Refresh: []byte("r")})
			}
		}
	})
	use := func(c openid.Config) {
		next, err := r.providers.Prepare([]openid.Config{c})
		if err != nil {
			t.Fatal(err)
		}
		next()
	}
	ca := selfsigned.PEM(t, "ca.example")
	for i := range 300 {
		c := first
		switch i % 3 {
		case 0:
			c.ClientSecret = "other"
		case 1:
			c.CA = ca
		case 2:
			c.Issuer += "/"
		}
		use(c)
		time.Sleep(time.Millisecond)
	}
	use(first)
	kit.Eventually(t, "the provider", r.providers.All()[0].Ready)
	stop()
	running.Wait()
}

func TestPauseBringsRevalidationForward(t *testing.T) {
	r := newRig(t, func(w http.ResponseWriter, _ *http.Request) { fakeprovider.WriteTokens(w, 1, "") },
		func(c *openid.Config) { c.Revalidation.Every = time.Hour })
	e := r.entries[session.ID{1}]

	r.CountPause(time.Hour)
	if !e.isDue(time.Now()) {
		t.Error("not due after the pause")
	}
	r.Revalidate(t.Context(), all)
	if e.isDue(time.Now()) {
		t.Error("the pause counts twice")
	}
}
