// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"reflect"
	"strings"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/net/stall"
)

// Limits on answers of the agent.
const (
	answerTimeout = 30 * time.Second // without progress
	maxAnswer     = 4 << 20
)

// ErrNotTrusted is in the error of Connect if neither the roots nor the user vouched for a new agent.
var ErrNotTrusted = errors.New("the agent is not trusted yet")

// Config of an Agent.
type Config struct {
	Home  string // see Home
	Agent Address
	// Fingerprint is the expected fingerprint of the agent, or nil.
	Fingerprint *api.Fingerprint
	// Forget accepts a new key of a known agent.
	Forget bool
	// Confirm asks the user about the fingerprint of a new agent whose certificate is not trusted. Nil refuses such agents.
	Confirm func(api.Fingerprint) (bool, error)
	// Roots are the trusted authorities. Default: the system's.
	Roots *x509.CertPool
	// Log gets messages for the user about problems that do not fail a sign-in. Nil discards them.
	Log io.Writer
	// AfterSignIn is called when a sign-in of any kind has stored its session. It gets the Address of the Agent. It may
	// be nil.
	AfterSignIn func(context.Context, Address)
}

// Agent sends requests of a user to an agent. It is safe for concurrent use.
type Agent struct {
	Address Address
	Trust   Trust
	Store   *Store

	roots *x509.CertPool
	cert  *tls.Certificate // the client key of requests; may be nil
	http  *http.Client
	log   io.Writer

	member  Address       // see Named; zero: Address
	route   *route        // of requests; nil: to any node
	reached *atomic.Value // the Address of the last connection for requests

	afterSignIn *func(context.Context, Address) // see Config; a pointer keeps Agent comparable
	noClaims    bool                            // see WithoutClaims

	direct           bool // requests ignore HTTPS_PROXY; set before the first one
	knowsAuthorities bool // CAFile is up to date, or the log has the reason why not
}

// Connect returns the agent of cfg. The first time, it decides how to trust the agent from then on: by name if the roots trust its
// certificate, and otherwise by its fingerprint, if that is given or confirmed. It refuses a changed fingerprint,
// except after a renewal or with an endorsement: see Trust.
func Connect(ctx context.Context, cfg Config) (*Agent, error) {
	store := OpenStore(cfg.Home, cfg.Agent)
	k, err := store.loadAgent()
	first := err != nil || cfg.Forget
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return nil, err
	case err != nil || cfg.Forget:
		if k, err = cfg.meet(ctx, store); err != nil {
			return nil, err
		}
	case cfg.Fingerprint != nil:
		if err := cfg.checkFingerprint(ctx, newAgent(cfg.Agent, k.Trust, store, cfg.Roots, nil)); err != nil {
			return nil, err
		}
	}
	a := newAgent(cfg.Agent, k.Trust, store, cfg.Roots, nil)
	a.afterSignIn = &cfg.AfterSignIn
	if cfg.Log != nil {
		a.log = cfg.Log
	}
	if first { // before the sign-in, because the user's browser may need them, too
		a.keepAuthorities(ctx)
		a.knowsAuthorities = true
	}
	return a, nil
}

// meet decides how to trust a new agent, and stores that.
func (cfg *Config) meet(ctx context.Context, store *Store) (known, error) {
	chain, err := probe(ctx, cfg.Agent)
	if err != nil {
		return known{}, err
	}
	k := known{Address: cfg.Agent}
	if k.Trust, err = cfg.decide(ctx, chain); err != nil {
		return known{}, err
	}
	for _, file := range []string{CAFile, clusterFile} { // both vouch for keys
		if err := os.Remove(store.Path(file)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return known{}, fmt.Errorf("forget the old CAs: %w", err)
		}
	}
	return k, store.writeJSON(agentFile, k)
}

func (cfg *Config) decide(ctx context.Context, chain []*x509.Certificate) (Trust, error) {
	have, err := fingerprint(cfg.Agent, chain)
	if err != nil {
		return Trust{}, err
	}
	if want := cfg.Fingerprint; want != nil {
		return cfg.trustBy(ctx, chain, *want)
	}
	// A wrong clock must not make the user accept a fingerprint in place of the system's authorities.
	if err := (Trust{}).verify(cfg.Agent, cfg.Roots, chain); err == nil || errors.Is(err, errDates) {
		return Trust{}, err
	}
	if cfg.Confirm != nil {
		if ok, err := cfg.Confirm(have); err != nil {
			return Trust{}, err
		} else if ok {
			return pinTo(cfg.Agent, chain), nil
		}
	}
	return Trust{}, &api.Error{Code: api.CodeForbidden, Cause: ErrNotTrusted,
		Message: fmt.Sprintf("%s is not trusted yet; its fingerprint is %s", cfg.Agent, have),
		Hint: "if your administrator confirms it (sudo curfew status shows it on the agent's host), add --fingerprint " +
			have.String()}
}

func otherFingerprint(addr Address, t Trust) error {
	msg := fmt.Sprintf("%s is trusted through the system's CAs, not by its fingerprint", addr)
	if t.Pin != nil {
		msg = fmt.Sprintf("%s is already trusted with a different fingerprint, %s", addr, t.Pin)
	}
	return &api.Error{Code: api.CodeForbidden, Message: msg,
		Hint: "if your administrator confirms the new one, add --forget"}
}

func newAgent(addr Address, trust Trust, store *Store, roots *x509.CertPool, cert *tls.Certificate) *Agent {
	a := &Agent{Address: addr, Trust: trust, Store: store, roots: roots, cert: cert, log: io.Discard,
		reached: new(atomic.Value)}
	a.http = &http.Client{
		Transport: &http.Transport{
			DialTLSContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
				r := a.toAnyNode
				if a.route != nil {
					r = *a.route
				}
				conn, err := a.dial(ctx, r, "", nil)
				if err != nil {
					return nil, err // and not a nil *tls.Conn
				}
				return conn, nil
			},
			MaxIdleConns:    1, // requests are few
			IdleConnTimeout: 10 * time.Second,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return a
}

// withCert returns a copy of a that sends requests with a client key.
func (a *Agent) withCert(cert tls.Certificate) *Agent { return a.clone(&cert) }

// clone returns a copy of a with connections of its own.
func (a *Agent) clone(cert *tls.Certificate) *Agent {
	b := newAgent(a.Address, a.Trust, a.Store, a.roots, cert)
	b.log, b.knowsAuthorities, b.member, b.route = a.log, a.knowsAuthorities, a.member, a.route
	b.afterSignIn = a.afterSignIn
	return b
}

// SignedIn returns a copy of a that sends requests with the key in the store. It also trusts the agent as the store says now, because the
// user can have confirmed a new fingerprint. The error is an *api.Error with a hint if there is no key.
//
// If a has that key and that trust already, the result is a itself. So a command can send all its requests on one
// connection.
func (a *Agent) SignedIn() (*Agent, error) {
	cert, err := a.Store.LoadKey()
	if err != nil {
		return nil, err
	}
	now := *a
	if k, err := a.Store.loadAgent(); err == nil {
		now.Trust = k.Trust
	}

	hasKey := a.cert != nil && bytes.Equal(a.cert.Certificate[0], cert.Certificate[0])
	if hasKey && reflect.DeepEqual(now.Trust, a.Trust) {
		return a, nil
	}
	return now.withCert(cert), nil
}

// Transport sends requests with the client key of the agent, to the named node only. See SignedIn.
func (a *Agent) Transport() http.RoundTripper { return a.via(a.toNamed).http.Transport }

// Info returns the description of the agent.
func (a *Agent) Info(ctx context.Context) (info api.AgentInfo, err error) {
	err = a.do(ctx, http.MethodGet, api.PathInfo, nil, &info)
	return info, err
}

// do sends a request, and stores the answer in out. The error is the *api.Error of the agent, or one with CodeUnreachable if there was
// no answer.
func (a *Agent) do(ctx context.Context, method, path string, in, out any) error {
	var body io.Reader
	if in != nil {
		b, err := json.Marshal(in)
		if err != nil {
			return fmt.Errorf("encode request: %w", err)
		}
		body = bytes.NewReader(b)
	}
	path, query, _ := strings.Cut(path, "?")
	u := url.URL{Scheme: "https", Host: a.Address.String(), Path: path, RawQuery: query}
	asking, cancel := stall.WithHTTPTimeout(ctx, answerTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(asking, method, u.String(), body)
	if err != nil {
		return fmt.Errorf("create request: %w", err)
	}
	if in != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := a.http.Do(req)
	if err != nil {
		if errors.Is(context.Cause(ctx), context.DeadlineExceeded) { // also of package stall
			return context.DeadlineExceeded
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return unreachable(a.Address, err)
	}
	defer resp.Body.Close()

	resp.Body = stall.Body(asking, resp.Body)
	err = readAnswer(a.Address, resp, out)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == api.CodeUnknownKey {
		return a.doubtUnknownKey(ctx, err)
	}
	return err
}

func readAnswer(addr Address, resp *http.Response, out any) error {
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	if err != nil {
		return unreachable(addr, err)
	}
	if resp.StatusCode >= 200 && resp.StatusCode <= 299 {
		if err := json.Unmarshal(b, out); err != nil {
			return &api.Error{Code: api.CodeInternal, Cause: err,
				Message: fmt.Sprintf("invalid response from %s: %v", addr, err),
				Hint:    "check that it's a Curfew agent of the same version"}
		}
		return nil
	}
	e := new(api.Error)
	if json.Unmarshal(b, e) != nil || e.Code == "" {
		e = &api.Error{Code: api.CodeInternal, Message: fmt.Sprintf("%s responded with %s", addr, resp.Status),
			Hint: "check that it's a Curfew agent"}
	}
	if e.Verdict != nil { // an incomplete sign-out still has its result, and the caller shows the verdict
		return json.Unmarshal(b, out)
	}
	return e
}
