// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/internal/session"
)

// signInServer is a fake agent that signs everybody in at once.
type signInServer struct {
	*httptest.Server
	mu        sync.Mutex // guards the fields below
	login     api.LoginRequest
	services  []string // that were signed in for, one for each sign-in
	session   api.Session
	token     string        // of a machine that is let in
	loggedOut api.LoggedOut // the answer to a sign-out, without the session
}

func newSignInServer(t *testing.T) *signInServer {
	t.Helper()
	s := &signInServer{loggedOut: api.LoggedOut{Revoked: true}, session: api.Session{ID: session.NewID(), State: api.StateLive, Left: api.Seconds(90 * time.Minute), Notice: "10.0.0.7 is shared",
		IdleTimeout: api.Seconds(90 * time.Minute), DeadlineLeft: api.Seconds(12 * time.Hour), Deadline: time.Date(2026, 3, 5, 18, 22, 0, 0, time.Local),
		Identity: session.Identity{Issuer: "https://corp", Subject: "alice", Name: "Alice\x1b[31m"}}}
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+api.PathLogin, func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.login = api.LoginRequest{}
		_ = json.NewDecoder(r.Body).Decode(&s.login)
		s.services = append(s.services, s.login.Service)
		s.answer(w, api.LoginStarted{URL: s.URL + "/start/x", Provider: "corp", ExpiresIn: api.Seconds(time.Minute)})
	})
	mux.HandleFunc("GET /start/x", func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		http.Redirect(w, r, s.login.Redirect+"?code=c&state="+s.login.State, http.StatusSeeOther)
	})
	mux.HandleFunc("POST "+api.PathLoginComplete, s.getSession)
	mux.HandleFunc("POST "+api.PathLoginDevice, func(w http.ResponseWriter, _ *http.Request) {
		s.answer(w, api.DeviceStarted{Provider: "corp", UserCode: "ABCD-EFGH", VerificationURI: "https://idp.example/enter", ExpiresIn: api.Seconds(time.Minute)})
	})
	mux.HandleFunc("POST "+api.PathDevicePoll, s.getSession)
	mux.HandleFunc("POST "+api.PathLoginToken, s.postToken)
	mux.HandleFunc("GET "+api.PathSession, s.getSession)
	mux.HandleFunc("GET "+api.PathInfo, func(w http.ResponseWriter, _ *http.Request) {
		s.answer(w, api.AgentInfo{Providers: []api.ProviderInfo{{Name: "other", Issuer: "https://other"}, {Name: "corp", Issuer: "https://corp"}}})
	})
	mux.HandleFunc("GET "+api.PathAccessEnds, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "[]") })
	mux.HandleFunc("GET "+api.PathCatalog, func(w http.ResponseWriter, _ *http.Request) {
		s.answer(w, api.Catalog{Services: []api.CatalogService{
			{Name: "db", Protocol: "postgres", Address: ":5432"},
			{Name: "vault", Missing: "amr lacks\x1b otp"},
			{Name: "bastion", Protocol: "ssh"}}})
	})
	mux.HandleFunc("DELETE "+api.PathSession, func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if r.FormValue("replaced") == "true" { // the session of another key
			s.answer(w, api.LoggedOut{})
			return
		}
		if s.session.Ended == nil {
			s.session.State, s.session.Ended = api.StateEnded, &session.End{Reason: session.ReasonLogout}
		}
		s.loggedOut.Session = s.session
		s.answer(w, s.loggedOut)
	})
	s.Server = httptest.NewUnstartedServer(mux)
	s.TLS = &tls.Config{ClientAuth: tls.RequestClientCert}
	s.StartTLS()
	t.Cleanup(s.Close)
	return s
}

func (s *signInServer) getSession(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(r.TLS.PeerCertificates) == 0 {
		w.WriteHeader(http.StatusUnauthorized)
		s.answer(w, api.Error{Code: api.CodeNoCertificate, Message: "no certificate"})
		return
	}
	s.answer(w, s.session)
}

func (s *signInServer) answer(w http.ResponseWriter, v any) { _ = json.NewEncoder(w).Encode(v) }

// visitor is the standard error of a command. Like a user, it opens the page whose address is
// printed there.
type visitor struct {
	bytes.Buffer
	visit func(url string)
}

var shownURL = regexp.MustCompile(`https://\S+/start/\S+`)

func (v *visitor) Write(p []byte) (int, error) {
	if url := shownURL.Find(p); url != nil {
		go v.visit(string(url))
	}
	return v.Buffer.Write(p)
}

// commandTest is a command line and what it must do.
type commandTest struct {
	args     string
	code     int
	out, err string // what must be printed
}

// usersCommands returns commands that a user runs one after another, from the first sign-in to the end of the session.
func usersCommands(host, fp string) []commandTest {
	return []commandTest{
		{"status", 1, "", "curfew login HOST"},
		{"connect db", 1, "", "curfew login HOST"},
		{"env", 2, "", "specify one service"},
		{"connect db psql", 2, "", "put -- between"},
		{"extend", 1, "", "curfew login HOST"},
		{"status --agent " + host, 1, "", "haven't signed in to"},
		{"login " + host, 1, "", "--fingerprint " + fp},
		{"login " + host + " --fingerprint nonsense", 2, "", "64 hexadecimal digits"},
		{"login a/b", 2, "", "HOST:PORT"},
		{"login --no-browser --fingerprint " + fp + " " + host, 0, "signed in as Alice\uFFFD[31m\nyour session expires after 1h30m without activity, and Thu 18:22 (in 12h) at the latest\n", "open this URL in a browser"},
		{"status", 0, "your session expires in 1h30m unless it's used, and Thu 18:22 (in 12h) at the latest", ""},
		{"status", 0, "db       psql \"host=127.0.0.1 port=5432 channel_binding=disable sslmode=require sslcert=", "note: 10.0.0.7 is shared"},
		{"status", 0, "vault    curfew login --service vault\n", ""},
		{"status db", 0, "jdbc:postgresql://127.0.0.1:5432/postgres?sslmode=require&sslcert=", ""},
		{"status vault", 0, "vault requires you to sign in again: amr lacks\uFFFD otp", ""},
		{"status nothing", 1, "", "`curfew status` lists"},
		{"status db -o json", 0, `"program": "JDBC"`, ""},
		{"env db", 0, "export PGHOST=127.0.0.1\nexport PGPORT=5432\nexport PGSSLMODE=require\n", ""},
		{"env db -o json", 0, `"PGPORT": "5432"`, ""},
		{"env vault", 1, "", "curfew login --service vault"},
		{"env bastion", 1, "", "curfew up"},
		{"ssh-config", 0, "Host bastion bastion." + strings.ReplaceAll(host, ":", "-") +
			"\n    ProxyCommand curfew connect --agent " + host + " --login --stdio bastion\n", ""},
		{"ssh-config -o json", 0, `"host": "bastion"`, ""},
		{"status -o json", 0, `"left_seconds": 5400`, ""},
		{"login --no-browser -o json", 0, `"subject": "alice"`, ""},
		{"connect vault -- true", 1, "", "curfew login --service vault"},
		{"login --service vault --no-browser", 0, "signed in as Alice", "vault requires you to sign in again: amr lacks otp"},
		{"login --service db --no-browser", 0, "signed in as Alice", "note: 10.0.0.7 is shared"},
		{"login --service cache", 1, "", "available services: db, vault, bastion"},
		{"login --service db --device", 2, "", "none of the others can be"},
		{"extend --no-browser", 0, "signed in as Alice", "open this URL in a browser"},
		{"extend --device", 0, "signed in as Alice", "ABCD-EFGH"},
		{"login --device", 0, "signed in as Alice", "if you just ran curfew login yourself"},
		{"login --device -o json", 0, `"subject": "alice"`, "ABCD-EFGH"},
		{"login --device --no-browser", 2, "", "none of the others can be"},
		{"login --device --token-file x", 2, "", "none of the others can be"},
		{"connect", 2, "", "specify one service"},
		{"connect db --stdio -- true", 2, "", "a command can't be combined"},
		{"connect cache -- true", 1, "", "available services: db"},
		{"logout", 0, "signed out", ""},
		{"status", 4, "", "you signed out"},
		{"connect db", 4, "", "you signed out"},
		{"extend", 4, "", "you signed out"},
		{"status db", 4, "", "you signed out"},
		{"env db", 4, "", "you signed out"},
		{"ssh-config", 4, "", "you signed out"},
		{"status -o json", 4, `"reason": "logout"`, "hint: "},
	}
}

func TestUsersCommands(t *testing.T) {
	s := newSignInServer(t)
	home := t.TempDir()
	for _, env := range []string{"HOME", "XDG_CONFIG_HOME", "AppData"} {
		t.Setenv(env, home)
	}
	t.Setenv(cli.AgentEnv, "")
	fp := api.FingerprintOf(s.Certificate()).String()
	host := strings.TrimPrefix(s.URL, "https://")
	visit := func(url string) {
		if resp, err := s.Client().Get(url); err == nil {
			_ = resp.Body.Close()
		}
	}
	for _, tc := range usersCommands(host, fp) {
		var out bytes.Buffer
		errOut := &visitor{visit: visit}
		code := run(strings.Fields(tc.args), &out, errOut)
		if code != tc.code || !strings.Contains(out.String(), tc.out) || !strings.Contains(errOut.String(), tc.err) {
			t.Errorf("curfew %s: exit %d, want %d, %q, %q\n%s%s", tc.args, code, tc.code, tc.out, tc.err, &out, errOut)
		}
		if strings.Contains(out.String()+errOut.String(), "\x1b") && !strings.Contains(tc.args, "json") {
			t.Errorf("curfew %s: an escape reached the terminal", tc.args)
		}
	}
	if got := strings.Join(s.services, " "); got != "  vault " {
		t.Errorf("services that were signed in for: %q", got)
	}
	if s.login.Provider != "corp" {
		t.Errorf("extend signed in at %q, not at the provider of the session", s.login.Provider)
	}
	if keys, _ := filepath.Glob(filepath.Join(home, "curfew", "*", client.KeyFile)); len(keys) != 0 {
		t.Errorf("keys after logout: %v", keys)
	}
	if _, err := os.Stat(filepath.Join(home, "curfew")); err != nil {
		t.Errorf("the store is not where it should be: %v", err)
	}
}
