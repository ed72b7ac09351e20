// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy/web"
)

// fakePages knows browsers by the cookie "key", whose value is hashed.
type fakePages struct{}

func keyOfName(name string) session.Key { return sha256.Sum256([]byte(name)) }

func (fakePages) KeyOf(r *http.Request) (session.Key, bool) {
	c, err := r.Cookie("key")
	if err != nil {
		return session.Key{}, false
	}
	return keyOfName(c.Value), true
}

func (fakePages) SignIn(w http.ResponseWriter, _ *http.Request, why error) {
	http.Error(w, fmt.Sprint("sign in: ", why), http.StatusUnauthorized)
}

func (fakePages) Refuse(w http.ResponseWriter, _ *http.Request, why error) {
	http.Error(w, "refused: "+why.Error(), http.StatusForbidden)
}

// fakeApp admits all requests, and reports them if it has a channel.
type fakeApp struct{ admitted chan web.Request }

func (fakeApp) Sign(*session.Session, int) (string, error) { return "", nil }
func (a fakeApp) Admit(r web.Request) (func(), error) {
	if a.admitted != nil {
		a.admitted <- r
	}
	return func() {}, nil
}

func (fakePages) Owns(path string) bool { return path == "/own" }
func (fakePages) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	_, _ = io.WriteString(w, "a page of the proxy") // the client reads it
}

// webRig serves an application at app.test.
func webRig(t *testing.T, app http.HandlerFunc, change ...func(*Config)) (*rig, *http.Client) {
	t.Helper()
	up := httptest.NewServer(app)
	t.Cleanup(up.Close)
	r := newRig(t, func(r *rig, c *Config) {
		c.Pages = fakePages{}
		c.Services = []Service{{Name: "app", Protocol: ProtocolHTTP, Application: web.Application{Agent: fakeApp{}, Host: "app.test", TrustedOrigins: []string{"https://front.test"}}, Listen: []string{r.addr("app")}, Upstream: Upstream{Address: up.Listener.Addr().String()}}}
		for _, f := range change {
			f(c)
		}
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range []string{"alice", "bob"} {
		r.byKey[keyOfName(name)] = session.Session{ID: session.NewID(), Key: keyOfName(name), Identity: session.Identity{Subject: name}, Until: r.Boot().Add(time.Hour)}
	}
	client := &http.Client{Timeout: patience, Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true, ServerName: "app.test"}},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	t.Cleanup(client.CloseIdleConnections)
	return r, client
}

// as sends a request in the name of a user.
func (r *rig) as(t *testing.T, client *http.Client, user, path string, body io.Reader) *http.Response {
	t.Helper()
	method := http.MethodGet
	if body != nil {
		method = http.MethodPost
	}
	req, err := http.NewRequest(method, "https://"+r.addrs["app"]+path, body)
	if err != nil {
		t.Fatal(err)
	}
	req.Host = "app.test"
	if user != "" {
		req.AddCookie(&http.Cookie{Name: "key", Value: user})
	}
	resp, err := client.Do(req)
	if err != nil {
		t.Fatalf("%s %s: %v", user, path, err)
	}
	t.Cleanup(func() { resp.Body.Close() })
	return resp
}

func text(t *testing.T, resp *http.Response) string {
	t.Helper()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(resp.StatusCode, " ", strings.TrimSpace(string(b)))
}

func TestRequestsOfBrowsers(t *testing.T) {
	r, client := webRig(t, func(w http.ResponseWriter, req *http.Request) {
		if req.URL.Path == "/close" { // the next request needs another upstream connection
			w.Header().Set("Connection", "close")
		}
		fmt.Fprintf(w, "%s at %s", req.Header.Get("X-Curfew-User"), req.URL)
	})
	check := func(user, path, want string) {
		t.Helper()
		if got := text(t, r.as(t, client, user, path, nil)); !strings.HasPrefix(got, want) {
			t.Errorf("%s %s: %s, want %s", user, path, got, want)
		}
	}
	check("", "/", "401 sign in: <nil>")
	check("mallory", "/", "401 sign in: "+session.ErrUnknownKey.Error())
	check("alice", "/own", "200 a page of the proxy")
	check("alice", "/page?a=1", "200 alice at /page?a=1")
	check("alice", "/close", "200 alice at /close")
	check("alice", "/again", "200 alice at /again")
	check("bob", "/page?a=1", "307") // the connection belongs to alice's session
	check("bob", "/page?a=1", "200 bob at /page?a=1")
	r.mu.Lock()
	r.ended[keyOfName("bob")] = fired
	r.mu.Unlock()
	check("bob", "/", "401 sign in: session")
	r.denyAll()
	check("alice", "/", "403 refused: denied")
}

// Events arrive when the application sends them, and bodies can be larger than any buffer.
func TestStreamsOfBrowsers(t *testing.T) {
	const size = 32 << 20
	body := make([]byte, size)
	_, _ = rand.Read(body) // never fails
	next := make(chan string)
	r, client := webRig(t, func(w http.ResponseWriter, req *http.Request) {
		if req.Method == http.MethodPost {
			hash := sha256.New()
			n, err := io.Copy(hash, req.Body)
			fmt.Fprintf(w, "%d %x %v", n, hash.Sum(nil), err)
			return
		}
		if req.URL.Path == "/download" {
			_, _ = w.Write(body) // the client reads it
			return
		}
		w.Header().Set("Content-Type", "text/event-stream")
		for event := range next {
			fmt.Fprintf(w, "data: %s\n\n", event)
			w.(http.Flusher).Flush()
		}
	})
	got := text(t, r.as(t, client, "alice", "/upload", bytes.NewReader(body)))
	if want := fmt.Sprintf("200 %d %x <nil>", size, sha256.Sum256(body)); got != want {
		t.Errorf("upload: %s, want %s", got, want)
	}
	if got, err := io.ReadAll(r.as(t, client, "alice", "/download", nil).Body); err != nil || !bytes.Equal(got, body) {
		t.Errorf("download: %d bytes, %v", len(got), err)
	}
	go func() { next <- "first" }()
	events := bufio.NewReader(r.as(t, client, "alice", "/events", nil).Body)
	for _, want := range []string{"first", "second"} {
		line, err := events.ReadString('\n')
		if err != nil || line != "data: "+want+"\n" {
			t.Fatalf("event %q, %v, want %s", line, err, want)
		}
		_, _ = events.ReadString('\n')
		if want == "first" {
			next <- "second"
		}
	}
	close(next)
}

func TestBrowsersAreWarnedBeforeTheEnd(t *testing.T) {
	r, client := webRig(t, func(http.ResponseWriter, *http.Request) {})
	for left, warned := range map[time.Duration]bool{time.Hour: false, 9 * time.Minute: true} {
		r.mu.Lock()
		s := r.byKey[keyOfName("alice")]
		s.Until = r.Boot().Add(left)
		r.byKey[s.Key] = s
		r.mu.Unlock()
		header := r.as(t, client, "alice", "/", nil).Header.Get("X-Curfew-Ends-In")
		if got, _ := time.ParseDuration(header + "s"); warned != (got > 0) || got > left {
			t.Errorf("%v before the end, the header is %q", left, header)
		}
	}
}

// Between two requests, a browser's connection ends in order, so that the browser repeats nothing and shows no error.
func TestIdleBrowserIsClosedInOrder(t *testing.T) {
	noLeaks(t)
	r, client := webRig(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "hello") }) // the client reads it
	if got := text(t, r.as(t, client, "alice", "/", nil)); got != "200 hello" {
		t.Fatal(got)
	}
	if !r.told() {
		t.Error("the browser was not told")
	}
	r.wantRelease(1, session.ReasonDestroyed)
	if got := text(t, r.as(t, client, "alice", "/", nil)); got != "200 hello" {
		t.Errorf("on another connection: %s", got)
	}
}
