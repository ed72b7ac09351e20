// SPDX-License-Identifier: Apache-2.0

package clients

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/cgi"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"github.com/curfew-proxy/curfew/agent/api"
	curfew "github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/chromium"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// site is an agent with the applications wiki and shop, whose hosts share a certificate with the gateway.
type site struct {
	*desk
	domain, port string
	repositories string       // a directory that git's own server shows below /git/
	streams      atomic.Int32 // event streams that the applications have open
}

func newSite(t *testing.T, domain, extra string) *site {
	t.Helper()
	s := &site{desk: &desk{issuer: harness.NewIssuer(t)}, domain: domain, repositories: t.TempDir()}
	s.port = fmt.Sprint(peers.FreePort(t))
	app := httptest.NewServer(s.application(t))
	t.Cleanup(app.Close)
	ca, name := selfsigned.NewAuthority(t), "*."+domain
	ca.Issue(t, name)
	extra += fmt.Sprintf("\ntls: {certificate: %q, key: %q}\n", ca.File(name+".pem"), ca.File(name+".key")) +
		s.issuer.YAML()
	service := func(name string) string {
		return fmt.Sprintf("  - {name: %s, protocol: http, host: %[1]s.%s, upstream: %q, allow: 'true'}\n",
			name, domain, app.Listener.Addr())
	}
	s.Agent = harness.Start(t, harness.Config{Gateway: "127.0.0.1:" + s.port, Extra: extra,
		Services: service("wiki") + service("shop")})
	return s
}

func (s *site) application(t *testing.T) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, "<!doctype html>user=", r.Header.Get("X-Curfew-User"))
	})
	mux.HandleFunc("/events", func(w http.ResponseWriter, r *http.Request) {
		s.streams.Add(1)
		defer s.streams.Add(-1)
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprint(w, "data: hello\n\n")
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	})
	mux.HandleFunc("/silent", func(_ http.ResponseWriter, r *http.Request) {
		s.streams.Add(1)
		defer s.streams.Add(-1)
		<-r.Context().Done()
	})
	mux.Handle("/git/", &cgi.Handler{Path: peers.Find(t, "git"), Args: []string{"http-backend"}, Root: "/git",
		Env: []string{"GIT_PROJECT_ROOT=" + s.repositories, "GIT_HTTP_EXPORT_ALL=1", "REMOTE_USER=alice"}})
	return mux
}

func (s *site) url(name string) string { return "https://" + name + "." + s.domain + ":" + s.port }

// signIn makes a session for the cookie of an application. Its secret repeats the letter.
func (s *site) signIn(t *testing.T, name, subject, letter string, ttl time.Duration) (api.SessionInfo, string) {
	t.Helper()
	secret := strings.Repeat(letter, 43)
	key := sha256.Sum256([]byte("curfew session cookie " + name + "." + s.domain + " " + secret))
	made, err := s.Control.CreateSession(t.Context(),
		api.CreateSessionRequest{Subject: subject, Key: key, TTL: api.Seconds(ttl)})
	kit.Check(t, err)
	return made.Session, "__Host-curfew-session=" + secret
}

func (s *site) wantStreams(t *testing.T, want int32) {
	t.Helper()
	harness.Eventually(t, "the number of event streams", func() error {
		if n := s.streams.Load(); n != want {
			return fmt.Errorf("%d, want %d", n, want)
		}
		return nil
	})
}

// Over HTTP/1.1, a browser's seventh request to a host waits for one of the first six.
func TestChromiumWithManyEventStreams(t *testing.T) {
	s := newSite(t, "curfew.test", "")
	browser := chromium.Launch(t, chromium.SPKI(t, s.Gateway, s.Roots(t)))
	ctx, cancel := context.WithTimeout(browser, 2*harness.Timeout)
	defer cancel()
	run := func(script string) string {
		await := func(p *runtime.EvaluateParams) { p.AwaitPromise = new(true) }
		return must(ctx, t, chromedp.Evaluate[string](script, await))
	}
	const protocol = `performance.getEntriesByType("navigation")[0].nextHopProtocol`
	must(ctx, t, chromedp.Navigate(s.url("gateway")+"/"))
	if got := run(protocol); got != "h2" {
		t.Errorf("the gateway speaks %q", got)
	}
	var last api.SessionInfo
	for _, name := range []string{"shop", "wiki"} { // the browser first tries the connection of another host
		var cookie string
		last, cookie = s.signIn(t, name, name+"-user", "a", time.Hour)
		must(ctx, t, chromedp.Navigate(s.url(name)+"/.curfew/keys"))
		run(fmt.Sprintf("document.cookie = %q", cookie+"; Secure; Path=/"))
		must(ctx, t, chromedp.Navigate(s.url(name)))
		if got := run(protocol + ` + " " + document.body.innerText`); got != "h2 user="+name+"-user" {
			t.Fatalf("%s: %s", name, got)
		}
	}
	run(`Promise.all([...Array(10).keys()].map(i => fetch("/events?" + i))).then(all => {
		window.ends = all.map(r => r.text().then(() => "complete", () => "cut")); return "" })`)
	s.wantStreams(t, 10)

	_, cookie := s.signIn(t, "wiki", "bob", "b", time.Hour)
	run(fmt.Sprintf("document.cookie = %q", cookie+"; Secure; Path=/"))
	if got := run(`fetch("/", {method: "POST", body: "a"}).then(r => r.text())`); !strings.HasSuffix(got, "=bob") {
		t.Errorf("with the cookie of another session: %s", got)
	}
	if k, res := s.KillJSON(t, last.ID.String()); !k.Verified || k.Destroyed != 1 {
		t.Errorf("want one connection destroyed: %+v", res)
	}
	if got := run(`Promise.all(ends).then(all => [...new Set(all)].join())`); got != "cut" {
		t.Errorf("the streams are %s", got)
	}
	s.wantStreams(t, 0)
}

// subscribe opens event streams on one HTTP/2 connection, and returns the function that opens another one.
func (s *site) subscribe(t *testing.T, cookie string, n int,
	keys ...tls.Certificate) (another func() (*http.Response, error)) {
	t.Helper()
	transport := &http.Transport{ForceAttemptHTTP2: true,
		TLSClientConfig: &tls.Config{RootCAs: s.Roots(t), ServerName: "wiki." + s.domain, Certificates: keys}}
	conn := kit.Must(transport.NewClientConn(t.Context(), "https", net.JoinHostPort("127.0.0.1", s.port)))(t)
	t.Cleanup(func() { conn.Close() })
	another = func() (*http.Response, error) {
		r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, s.url("wiki")+"/events", nil) // it is valid
		r.Header.Set("Cookie", cookie)
		return conn.RoundTrip(r)
	}
	for range n {
		if r, err := another(); err != nil || r.StatusCode != http.StatusOK {
			t.Fatal(r, err)
		}
	}
	return another
}

func TestAllStreamsEndWithTheProxyStopped(t *testing.T) {
	s := newSite(t, "curfew.test", "")
	pid := s.ProxyPID(t)
	_, cookie := s.signIn(t, "wiki", "alice", "a", 5*time.Second)
	s.subscribe(t, cookie, 5)
	harness.Signal(t, pid, syscall.SIGSTOP)
	defer func() { _ = syscall.Kill(pid, syscall.SIGCONT) }() // the enforcer may have replaced it
	stopped := time.Now()

	// Ten seconds after its last heartbeat, the process is replaced. That would end the streams, too.
	s.wantStreams(t, 0)
	if time.Since(stopped) > 9*time.Second {
		t.Errorf("the streams ended after %v", time.Since(stopped))
	}
}

func TestExtensionKeepsTheStreamsAndTheLimit(t *testing.T) {
	t.Parallel()
	s := newSite(t, "curfew.test", "sessions: {connections: 3}")
	u := s.newUser(t)
	u.login()
	pair := u.Credentials(t).TLS(t, "").Certificates[0]
	another, first := s.subscribe(t, "", 3, pair), u.session.ID
	if u.login(); u.session.ID == first {
		t.Fatal("no other session has taken over")
	}
	for _, want := range []int{http.StatusOK, http.StatusServiceUnavailable} {
		r, err := another()
		if err != nil || r.StatusCode != want {
			t.Fatalf("%v, %v, want %d", r, err, want)
		}
	}
	s.wantStreams(t, 4)
	if k, res := s.KillJSON(t, u.session.ID.String()); !k.Verified || k.Destroyed != 1 {
		t.Errorf("want one connection destroyed: %+v", res)
	}
	s.wantStreams(t, 0)
}

// Each command for curl and git that curfew status prints works. Both resolve *.localhost by themselves.
func TestProgramsReachAnApplication(t *testing.T) {
	s := newSite(t, "corp.localhost", "")
	shell := s.newUser(t).shell()
	const git = "git -c user.name=a -c user.email=a@example.com "
	shell("git init -q --bare " + filepath.Join(s.repositories, "r"))
	shell("curfew up")
	defer shell("curfew down")
	var access curfew.Access
	if err := json.Unmarshal([]byte(shell("curfew status -o json wiki")), &access); err != nil || len(access.Ways) != 6 {
		t.Fatalf("%+v, %v", access, err)
	}
	for _, way := range access.Ways {
		switch line := "cd " + t.TempDir() + " && " + way.Line; way.Program {
		case "curl":
			if got := shell(line); !strings.Contains(got, "user=") || !strings.Contains(got, "alice") {
				t.Errorf("%s: %s", way.Line, got)
			}
		case "git":
			shell(strings.Replace(line, "REPOSITORY", "git/r", 1) + " && cd r && " +
				git + "commit --allow-empty -m a && git push origin HEAD")
		}
	}
	if got := shell("git -C " + s.repositories + "/r rev-list --all --count"); got != "2\n" {
		t.Errorf("commits that were pushed: %s", got)
	}
	ctx, cancel := context.WithTimeout(chromium.Launch(t, ""), 2*harness.Timeout)
	defer cancel()
	_, port, _ := net.SplitHostPort(access.Local)
	for _, host := range []string{"127.0.0.1", "rebound.curfew.test"} {
		must(ctx, t, chromedp.Navigate("http://"+host+":"+port))
		got := must(ctx, t, chromedp.Evaluate[string]("document.body.innerText"))
		if !strings.Contains(got, "for programs") {
			t.Errorf("a browser at %s: %s", host, got)
		}
	}
}

func TestConnectSaysWhyARequestWasCut(t *testing.T) {
	s := newSite(t, "curfew.test", "")
	u := s.newUser(t)
	u.login()
	command := "curfew connect wiki -- curl -s --noproxy '*' http://{host}:{port}/silent"
	terminal := openTerminal(t, u.Laptop, command+"; echo status $?")
	s.wantStreams(t, 1)
	u.kill()
	terminal.wait(t, 0, reason)
	terminal.wait(t, 0, "status 4")
}

// The table learns the last activity of a connection when it closes. The kernel must learn it, too.
func TestActivityOfAClosedConnectionCounts(t *testing.T) {
	t.Parallel()
	const idle = 8 * time.Second
	s := newSite(t, "curfew.test", "")
	_, files := s.CreateSession(t, "alice", time.Hour, "--idle", idle.String())
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: files.TLS(t, "wiki."+s.domain)}}
	defer client.CloseIdleConnections()
	start := time.Now()
	for i, at := range []time.Duration{0, idle / 2, idle + idle/16} {
		time.Sleep(time.Until(start.Add(at)))                               // the timeout is what is tested
		r, _ := http.NewRequest(http.MethodHead, "https://"+s.Gateway, nil) // it is valid
		r.Host, r.Close = "wiki."+s.domain, i > 0
		if resp, err := client.Do(r); err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("after %v: %v, %v", at, resp, err)
		}
	}
}
