// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// http2 opens an HTTP/2 connection to the application. The client never opens another one.
func (r *rig) http2(t *testing.T) (*http.Client, *http.ClientConn) {
	t.Helper()
	transport := &http.Transport{ForceAttemptHTTP2: true, HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10},
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true, ServerName: "app.test"}}
	conn, err := transport.NewClientConn(t.Context(), "https", r.addrs["app"])
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return &http.Client{Transport: conn, Timeout: patience,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}, conn
}

// request returns a request of alice to a host.
func request(ctx context.Context, host, path string) *http.Request {
	r, _ := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+host+path, nil) // the address is valid
	r.AddCookie(&http.Cookie{Name: "key", Value: "alice"})
	return r
}

// eventStream answers /events with one event and then silence, and all else with the user's name.
func eventStream(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path != "/events" {
		fmt.Fprint(w, r.Header.Get("X-Curfew-User"))
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	fmt.Fprint(w, "data: first\n")
	w.(http.Flusher).Flush()
	<-r.Context().Done()
}

func (r *rig) subscribe(t *testing.T, client *http.Client) *bufio.Reader {
	t.Helper()
	resp := r.as(t, client, "alice", "/events", nil)
	in := bufio.NewReader(resp.Body)
	if line, err := in.ReadString('\n'); line != "data: first\n" || resp.ProtoMajor != 2 {
		t.Fatalf("%s: %q, %v", resp.Proto, line, err)
	}
	return in
}

func (r *rig) furtherSockets() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.further
}

func TestBrowserStreamsShareOneRecord(t *testing.T) {
	noLeaks(t)
	r, _ := webRig(t, eventStream)
	client, _ := r.http2(t)
	var streams []*bufio.Reader
	for range 10 {
		streams = append(streams, r.subscribe(t, client))
	}
	_, relayed, _ := r.events()
	if len(relayed) != 1 || r.furtherSockets() != 9 {
		t.Fatalf("%d records with %d further sockets, want 1 with 9", len(relayed), r.furtherSockets())
	}
	relay := relayed[0].Connection.Relay
	if relay.Goodbye(fired, func(bool) {}) {
		t.Error("open streams end in order")
	}
	relay.Abort()
	for _, in := range streams {
		if _, err := io.ReadAll(in); !probe.IsEnd(t, err) {
			t.Error("a cut stream looks complete")
		}
	}
	kit.Eventually(t, "all is released", func() bool { return r.proxy.live.len() == 0 && r.furtherSockets() == 0 })
}

// An event stream can begin with a long silence.
func TestBrowserGetsAHeaderWithoutABody(t *testing.T) {
	r, _ := webRig(t, func(w http.ResponseWriter, req *http.Request) {
		w.(http.Flusher).Flush()
		<-req.Context().Done()
	})
	client, _ := r.http2(t)
	for range 2 {
		if resp := r.as(t, client, "alice", "/", nil); resp.StatusCode != http.StatusOK {
			t.Error(resp.Status)
		}
	}
}

func TestIdleHTTP2BrowserIsClosedInOrder(t *testing.T) {
	r, _ := webRig(t, eventStream)
	client, _ := r.http2(t)
	text(t, r.as(t, client, "alice", "/", nil))
	if !r.told() {
		t.Error("the browser was not told")
	}
}

func TestBrowserOfAnotherSessionIsSentAway(t *testing.T) {
	r, _ := webRig(t, eventStream)
	client, conn := r.http2(t)
	r.subscribe(t, client)
	if got := text(t, r.as(t, client, "bob", "/", nil)); got != "307 " {
		t.Errorf("bob on alice's connection: %s", got)
	}
	kit.Eventually(t, "GOAWAY arrives", func() bool { return conn.Available() == 0 })
	if _, _, released := r.events(); len(released) != 0 || conn.InFlight() == 0 {
		t.Errorf("alice's stream was cut: %v", released)
	}
}

// Two sessions can ask at the same moment on a connection that belongs to neither yet.
func TestBrowserRequestsRaceForAConnection(t *testing.T) {
	r, _ := webRig(t, eventStream)
	var both, done sync.WaitGroup
	both.Add(2)
	first := make(chan bool, 2)
	first <- true
	first <- true
	close(first)
	r.mu.Lock()
	r.asking = func() {
		if <-first {
			both.Done()
			both.Wait()
		}
	}
	r.mu.Unlock()
	client, _ := r.http2(t)
	var status [2]int
	for i, user := range []string{"alice", "bob"} {
		done.Go(func() { status[i] = r.as(t, client, user, "/", nil).StatusCode })
	}
	done.Wait()
	if status != [2]int{200, 307} && status != [2]int{307, 200} {
		t.Errorf("status %v, want one request served", status)
	}
}

func TestBrowserOfAnotherHostKeepsItsConnection(t *testing.T) {
	r, _ := webRig(t, eventStream)
	client, _ := r.http2(t)
	spaced := request(t.Context(), "app.test", "/")
	spaced.URL.RawQuery = "a HTTP/1.0"
	for req, want := range map[*http.Request]int{request(t.Context(), "wiki.test", "/"): 421, spaced: 400} {
		resp, err := client.Do(req)
		if err != nil || resp.StatusCode != want {
			t.Fatalf("%s: %v, %v, want %d", req.URL, resp, err, want)
		}
		resp.Body.Close()
	}
	if got := text(t, r.as(t, client, "alice", "/", nil)); got != "200 alice" {
		t.Error(got)
	}
}

// The limit of a service counts upstream connections. A browser with more requests than that gets no errors.
func TestBrowserStreamsWaitForAFullService(t *testing.T) {
	most := make(chan struct{}, 2)
	r, _ := webRig(t, func(w http.ResponseWriter, _ *http.Request) {
		select {
		case most <- struct{}{}:
			defer func() { <-most }()
			_, _ = w.Write(make([]byte, 1000)) // the client reads it
		default:
			w.WriteHeader(http.StatusTooManyRequests)
		}
	}, func(c *Config) { c.Services[0].MaxConnections = 2 })
	client, conn := r.http2(t)
	var all sync.WaitGroup
	for range 30 {
		all.Go(func() {
			if got := text(t, r.as(t, client, "alice", "/", nil)); !strings.HasPrefix(got, "200") {
				t.Error(got)
			}
		})
	}
	all.Wait()
	if n := r.furtherSockets(); n > 1 {
		t.Errorf("%d further sockets", n)
	}
	conn.Close()
	kit.Eventually(t, "nothing is counted", func() bool { return r.proxy.counts["app"].Load() == 0 })
}

func TestOnePageLeavesRoomForOtherUsers(t *testing.T) {
	r, _ := webRig(t, nil, func(c *Config) { c.Services[0].MaxConnections = 20 })
	service := r.proxy.routes.Load().services["app"]
	b := &browser{conn: &conn{service: service}}
	for service.take(); b.takePlace(); {
	}
	if n := service.active.Swap(0); n != 10 {
		t.Errorf("one browser has %d of 20 places", n)
	}
}

// endlessPages has one page that does not end.
type endlessPages struct{ fakePages }

func (endlessPages) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.(http.Flusher).Flush()
	<-r.Context().Done()
}

func TestStreamsOfAStrangersBrowserTakeSlots(t *testing.T) {
	r, _ := webRig(t, nil, func(c *Config) {
		c.Pages, c.Limits = endlessPages{}, Limits{Unauthenticated: 4, UnauthenticatedPerSource: 4}
	})
	client, _ := r.http2(t)
	for range 8 {
		resp, err := client.Do(request(t.Context(), "app.test", "/own"))
		if err != nil {
			return
		}
		defer resp.Body.Close()
	}
	t.Error("a stranger has more requests under way than there are slots")
}

// A user whose requests never reach the application must not keep a connection that nothing counts.
func TestUnregisteredBrowserTakesASlotAgain(t *testing.T) {
	r, _ := webRig(t, nil)
	b := &browser{conn: &conn{proxy: r.proxy, client: &net.TCPConn{}}}
	if b.demote(); r.proxy.slots.Len() != 1 {
		t.Error("no slot was taken")
	}
	b.settle()
	b.record = session.NewConnection(session.NewID())
	if b.demote(); r.proxy.slots.Len() != 0 {
		t.Error("a registered connection has a slot")
	}
}

// In HTTP/1.0, only the end of the connection ends a response of unknown length.
func TestCutResponseResetsAnOldBrowser(t *testing.T) {
	r, _ := webRig(t, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "half")
		w.(http.Flusher).Flush()
		panic(http.ErrAbortHandler)
	})
	c := r.dial("app")
	fmt.Fprint(c, "GET / HTTP/1.0\r\nHost: app.test\r\nCookie: key=alice\r\n\r\n")
	if got, err := io.ReadAll(c); !probe.IsEnd(t, err) {
		t.Errorf("%q looks complete", got)
	}
}
