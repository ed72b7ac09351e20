// SPDX-License-Identifier: Apache-2.0

package machine

import (
	"bytes"
	"context"
	"encoding/json"
	"encoding/pem"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/identity/registry"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/counter"
	"github.com/curfew-proxy/curfew/test/kit/jwt"
)

// cluster issues tokens as Kubernetes does: its keys are at a URL of their own, with a certificate of a private authority.
type cluster struct {
	*httptest.Server
	key     *jwt.Key
	refused atomic.Bool // requests for the keys fail
}

const clusterIssuer = "https://kubernetes.default.svc.cluster.local"

func newCluster(t *testing.T) *cluster {
	t.Helper()
	c := &cluster{key: jwt.NewKey(t, "k")}
	c.Server = httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if c.refused.Load() || r.URL.Path != "/openid/v1/jwks" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		jwt.Serve(c.key)(w, r)
	}))
	c.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	t.Cleanup(c.Close)
	return c
}

func (c *cluster) config() Issuer {
	return Issuer{Name: "prod", Issuer: clusterIssuer, Audience: "curfew", MaxAge: time.Hour, GroupsClaim: "groups",
		Subjects: []string{"system:serviceaccount:prod:*"}, JWKSURI: c.URL + "/openid/v1/jwks",
		CA: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Certificate().Raw})}
}

// token returns a valid token. Change, if it is not nil, may change its claims and its header.
func (c *cluster) token(t *testing.T, change func(claims, header map[string]any)) string {
	t.Helper()
	now := time.Now().Unix()
	claims := map[string]any{"iss": clusterIssuer, "sub": "system:serviceaccount:prod:backup", "aud": []string{"curfew"}, "iat": now, "nbf": now, "exp": now + 600,
		"kubernetes.io": map[string]any{"namespace": "prod"}}
	header := c.key.Header()
	if change != nil {
		change(claims, header)
	}
	payload, err := json.Marshal(claims)
	if err != nil {
		t.Fatal(err)
	}
	return c.key.Sign(t, header, string(payload))
}

// fakeSessions is a session table that remembers one session for each key.
type fakeSessions struct {
	mu          sync.Mutex // guards the fields below
	byKey       map[session.Key]session.Session
	credentials map[session.Credential]session.Key
	last        registry.NewSession
	fail        error
}

func (s *fakeSessions) Create(_ context.Context, n registry.NewSession) (session.Session, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = n
	if s.fail != nil {
		return session.Session{}, s.fail
	}
	if owner, used := s.credentials[n.Credential]; used && owner != n.Key {
		return session.Session{}, session.ErrCredentialUsed
	}
	s.credentials[n.Credential] = n.Key
	made := session.Session{ID: session.NewID(), Key: n.Key, Identity: n.Identity, Method: n.Method, Credential: n.Credential}
	s.byKey[n.Key] = made
	return made, nil
}

func (s *fakeSessions) Newest(k session.Key) (session.Session, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v, ok := s.byKey[k]
	if !ok {
		return v, session.ErrUnknownKey
	}
	return v, nil
}

func (s *fakeSessions) CheckBearer(session.Identity, time.Time) error { return s.fail }

func (s *fakeSessions) end(k session.Key, end session.End) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := s.byKey[k]
	v.Ended = &end
	s.byKey[k] = v
}

// rig is an Authenticator with its surroundings.
type rig struct {
	*Authenticator
	table  *fakeSessions
	counts *counter.Set
	log    bytes.Buffer
}

func newRig(t *testing.T, issuers ...Issuer) *rig {
	t.Helper()
	r := &rig{counts: &counter.Set{}, table: &fakeSessions{byKey: map[session.Key]session.Session{}, credentials: map[session.Credential]session.Key{}}}
	var err error
	r.Authenticator, err = New(Config{Issuers: issuers, Sessions: r.table, Refused: func(string, netip.Addr, string, string) {},
		Log: slog.New(slog.NewTextHandler(&r.log, nil)), Counts: r.counts})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

var pod = netip.MustParseAddr("10.1.2.3")

// present signs in with a token. It checks that the result is counted and logged once, without the token.
func (r *rig) present(t *testing.T, key byte, token string) (session.Session, error) {
	t.Helper()
	before := r.total()
	r.log.Reset()
	s, err := r.SignIn(t.Context(), session.Key{key}, pod, api.LoginToken{Token: token})
	if r.total() != before+1 || strings.Count(r.log.String(), "\n") != 1 {
		t.Errorf("counted %v, logged %q", r.counts, &r.log)
	}
	if len(token) > 8 && strings.Contains(r.log.String(), token[len(token)-8:]) {
		t.Errorf("the token is in the log: %s", &r.log)
	}
	return s, err
}

func (r *rig) total() (n int) {
	for _, c := range r.counts.All() {
		n += c
	}
	return n
}

func wantCode(t *testing.T, what string, err error, code, text string) {
	t.Helper()
	var e *api.Error
	if !errors.As(err, &e) || e.Code != code || !strings.Contains(e.Message, text) || e.Hint == "" {
		t.Errorf("%s: %#v; want %s, %q and a hint", what, err, code, text)
	}
}
